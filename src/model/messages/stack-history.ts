/** The documents of `/tscluster/stacks/{name}/history` and `/tscluster/stacks/{name}/return`. */

import type { DeployOutcome, SecretChange } from '../releases/deploy-record.ts';
import type { FileVersion } from '../services/service.ts';
import type { ServiceSpec } from '../spec.ts';

export interface ApiRunning {
  /** The running tasks have its code: all of them, or a part. */
  readonly Runs?: 'all' | 'part';
  /** With `part`: the services of those tasks. */
  readonly RunsIn?: readonly string[];
}

/** The changes by hand or by another client that the next deploy will record. */
export interface ApiChangeByHand extends ApiRunning {
  /** The time of the last of them. */
  readonly At: string;
  readonly Services: readonly string[];
}

/** One deploy of a stack. The history lists the newest first. */
export interface ApiDeploy extends ApiRunning {
  readonly Number: number;
  readonly At: string;
  readonly By?: string;
  readonly Commit?: string;
  /** The deploy that was the present one when this one began. */
  readonly Follows?: number;
  /** It stands for changes by hand or by another client, or for the time before the history. */
  readonly IsByHand?: true;
  readonly Outcome: DeployOutcome['state'];
  /** The services that have failed or are unfinished. */
  readonly Causes?: readonly string[];
  /** Why the first of them has failed. */
  readonly Message?: string;
  /** Each service that has failed, and then those that were blocked. 0.9.0 has recorded none. */
  readonly Failures?: readonly ApiDeployFailure[];
  /** How many further services have failed or were blocked. */
  readonly MoreCauses?: number;
  /** Some of its services are still under way. */
  readonly IsOpen?: true;
  /** The leader has yet to store this outcome. */
  readonly IsUnstored?: true;
  /** Another deploy or a rollback has begun since, so the outcome stays as it is. */
  readonly IsOvertaken?: true;
  /** It has not worked, but a service that it changed has served. */
  readonly IsInPart?: true;
  /** It was made or returned to last. */
  readonly IsPresent?: true;
  /** Only with `IsPresent`. */
  readonly ChangedSince?: ApiChangeByHand;
  /** A rollback that names no deploy goes here. */
  readonly IsWayBack?: true;
  /** With `IsWayBack`: that rollback would change something, and would not ask for a choice. */
  readonly IsOffered?: true;
  /** A rollback that names no deploy passes over it. */
  readonly IsPassed?: true;
}

export interface ApiDeployFailure {
  readonly Service: string;
  readonly Message: string;
  /** The service has only waited for another one, which has failed. */
  readonly IsBlocked?: true;
}

/** What a return to one deploy would do. */
export interface ApiStackReturn {
  /** All services that the stack has now. */
  readonly Services: readonly ApiServiceReturn[];
  /** The names of the deploy's services that were removed since. */
  readonly Removed: readonly string[];
  /** Each secret would return from `After` to `Before`. */
  readonly RouteSecrets: readonly SecretChange[];
  /** The return would change nothing. */
  readonly IsIdle?: true;
  /** Why the leader will refuse the return. */
  readonly Refusal?: string;
  /** The last deploy that has worked among those that this one followed. */
  readonly Further?: number;
}

/** All its specs have their passwords masked. */
export interface ApiServiceReturn {
  readonly Name: string;
  readonly Present: ServiceSpec;
  /** What the return gives the service. Absent: the deploy lacked it, or see `IsForgotten`. */
  readonly Spec?: ServiceSpec;
  /** With `Spec`: the revision that it comes from, and the commit of that revision's image. */
  readonly Revision?: number;
  readonly Commit?: string;
  /** Its spec in the deploy that the stack leaves, if the two deploys differ in it. */
  readonly Undone?: ServiceSpec;
  /** The deploy had the service, but that revision is gone. */
  readonly IsForgotten?: true;
  /** The deploy's write to it was never made, so it gets what it had before that deploy. */
  readonly IsUnwritten?: true;
  /** It is a migration or a one-time job, and keeps its spec. */
  readonly IsOneTime?: true;
  /** No deploy has recorded its present spec. */
  readonly IsChangedByHand?: true;
  /** The entry is one by hand, and gives it other code than the deploy before that entry. */
  readonly IsOffDeploy?: true;
  /** The present versions of secrets and configs that stay. */
  readonly Keeps?: readonly FileVersion[];
  /** Its present routes and ports that stay, because a removed service had them in the deploy. */
  readonly KeepsAddresses?: readonly string[];
  /** The deploy lacked it. These are its routes and ports that go back to other services. */
  readonly HandsBack?: readonly string[];
  /** The other images that may have run on its volumes since. */
  readonly LaterWriters?: readonly string[];
  /** With `LaterWriters`: the return undoes more than the last deploy. */
  readonly NeedsChoice?: true;
}

/** Where the rollback of a service goes. It has either `to` or `toDeploy`. */
export interface RollbackTarget {
  /** The number of a revision, see `service history`. The number of replicas stays. */
  readonly to?: number;
  /** With `to`: the service returns to its spec and size before this, its last deploy. */
  readonly deploy?: number;
  /** With `to`, which is then ignored: the spec stays, a waiting write goes, and a job ends. */
  readonly takeBack?: boolean;
  /** The deploy to which the stack is returning. A service that it lacked does its `HandsBack`. */
  readonly toDeploy?: number;
  /** With `toDeploy`: the secrets return too. */
  readonly withSecrets?: boolean;
}
