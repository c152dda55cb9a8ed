/** A service with its endpoint, the progress of its updates, and its earlier specs. */

import type { ScheduleStatus } from '../schedules/runs.ts';
import type { PortConfig, ServiceMode, ServiceSpec } from '../spec.ts';
import type { StoreObject } from '../store-object.ts';

export interface Service extends StoreObject {
  readonly spec: ServiceSpec;
  readonly previousSpec?: ServiceSpec;
  /** The number of the current spec, counted from 1. Absent: 1. */
  readonly revision?: number;
  /**
   * When it became the service's spec, ms since the epoch; absent: when the service was created.
   */
  readonly revisedAt?: number;
  /** The last revision that a rollback made. */
  readonly rollbackRevision?: number;
  /** Who made a revision. It may be an earlier one: managers make revisions too. */
  readonly author?: { readonly revision: number; readonly name: string; readonly commit?: string };
  /** The last `stack deploy` that changed it. */
  readonly deployed?: Deployed;
  /** Where the images of its kept revisions came from, oldest first. */
  readonly builds?: readonly BuildRecord[];
  /** The last images that rollbacks took from it. They outlast the revisions that had them. */
  readonly rolledBackFrom?: readonly UndoneImage[];
  /** What `secret update` and `config update` have last changed in its spec, oldest first. */
  readonly rotations?: readonly Rotation[];
  /** Of the current spec. Read it with `getTrial`. */
  readonly trial?: RevisionTrial;
  /** The progress of the running update. */
  readonly updateProgress?: UpdateProgress;
  /**
   * Registry credentials for the current and the previous spec, see `registry-auth.ts`. They are
   * never shown or logged.
   */
  readonly registryAuth?: string;
  readonly previousRegistryAuth?: string;
  /** Changes when `spec` does. Each task has the version that it was created from. */
  readonly specVersion: number;
  readonly updateStatus?: UpdateStatus;
  /** Allocated virtual IPs and published ports. Absent: the service needs none, or has none yet. */
  readonly endpoint?: ServiceEndpoint;
  /**
   * Why `endpoint` is not what the spec asks for, e.g. a published port that another service has.
   */
  readonly endpointError?: string;
  /** For jobs only. */
  readonly jobStatus?: JobStatus;
  /** The last change of the replicas by autoscaling. `at`: ms since the epoch. */
  readonly lastStep?: { readonly at: number; readonly from: number; readonly to: number; readonly reason: string };
  /** No task runs until `service start`. It is not in the spec, so a deploy leaves it alone. */
  readonly stopped?: true;
  /** The `specVersion` that the last `service start` began. Earlier tasks have no successor. */
  readonly startVersion?: number;
  /** When that was, ms since the epoch. */
  readonly startedAt?: number;
  /**
   * By the id of another stack's network: the only aliases that count there, since a limited access
   * wrote the service. Read it with `listAliases`.
   */
  readonly admittedAliases?: Readonly<Record<string, readonly string[]>>;
  /** Of a migration or job whose release was rolled back. Read it with `findTakenBack`. */
  readonly takenBack?: TakenBack;
  /** Of code that has yet to get its first task. Read it with `getHold`. */
  readonly hold?: Hold;
}

export interface Hold {
  /** The revision that the record describes. */
  readonly revision: number;
  /** The first version with the held code. Earlier tasks have the old code. */
  readonly specVersion: number;
  /** The revision that goes on meanwhile. Absent: it was new, or stopped for a release. */
  readonly runs?: number;
  /** The names of the dependencies that had failed before the code was asked for. */
  readonly ignored: readonly string[];
  /** The names of those that were rolled back since, until they get new code. */
  readonly undone: readonly string[];
  /** The names of those whose failure a stop, a scaling to 0 or a removal has hidden. */
  readonly turnedOff?: readonly string[];
}

/** One version of a secret or config. */
export interface FileVersion {
  readonly Kind: 'secret' | 'config';
  readonly Name: string;
  readonly ID: string;
}

export interface Rotation {
  /** The revision that it made. */
  readonly revision: number;
  /** The id of the version that it replaced. */
  readonly from: string;
  readonly to: FileVersion;
}

export interface TakenBack {
  /** The migration's iteration, or else its `specVersion`. The record ends with the next one. */
  readonly Run: number;
  readonly Kept: readonly KeptCode[];
}

/** What one dependant has run without the migration. */
export interface KeptCode {
  readonly Service: string;
  readonly Image: string;
  /** The release had given it another image. */
  readonly HadOtherImage?: true;
  /** Otherwise, the earlier values of what the release had changed. Empty text: there was none. */
  readonly Settings: Readonly<Record<string, string>>;
}

/**
 * An update has tried a spec, and no task of it is known to have served through the monitor period.
 * The tasks that are still stored may show more (`tasks/releases/trial.ts`).
 */
export interface RevisionTrial {
  readonly specVersion: number;
  /** A task may have started with a writable volume or bind. */
  readonly mayHaveWritten?: true;
}

/** The revisions that a rollback leaves out, newest first, and the one that it returns to. */
export interface Skip {
  readonly over: readonly number[];
  readonly to: number;
}

export interface BuildRecord {
  /** The revision that the build made. Later ones with its image share the record. */
  readonly revision: number;
  readonly image: string;
  /** Git's full hash, followed by `-dirty` if the build's context differed from it. */
  readonly commit: string;
}

export interface UndoneImage {
  readonly Digest: string;
  /** Ms since the epoch. */
  readonly At: number;
}

export const removedNamesMax = 20;
export const secretChangesMax = 50;

/** The ids of two versions of a secret. */
export interface SecretChange {
  readonly Before: string;
  readonly After: string;
}

/** One write of a `stack deploy`, as the client describes it. */
export interface DeployStep {
  /** Counts the deploys of the stack. */
  readonly Number: number;
  readonly Step: number;
  /** The service of the next step. Empty: this is the last. */
  readonly Next: string;
  /** The services that the deploy removed, up to `removedNamesMax`. */
  readonly Removed: readonly string[];
  /**
   * What the deploy did to secrets of routes, whose versions no spec names. Up to
   * `secretChangesMax`.
   */
  readonly RouteSecrets?: readonly SecretChange[];
  /** With `--build`: the commit that is deployed, also to a service whose image is no build. */
  readonly Commit?: string;
}

export interface Deployed extends DeployStep {
  /** Ms since the epoch. */
  readonly At: number;
  /** With the mode, because scaling makes no revision. */
  readonly After: { readonly Revision: number; readonly Mode: ServiceMode };
  /** Absent: the deploy created the service. */
  readonly Before?: Deployed['After'];
}

export interface ServiceEndpoint {
  /** The `specVersion` that it was allocated for. */
  readonly specVersion: number;
  /**
   * One per overlay network, in the order of the spec. Macvlan and ipvlan networks and services
   * with `dnsrr` have none.
   */
  readonly vips: readonly NetworkAddresses[];
  /** The spec's ports with every automatic published port chosen. */
  readonly ports: readonly PortConfig[];
}

/** Addresses on one network. */
export interface NetworkAddresses {
  readonly networkId: string;
  /**
   * With the subnet's prefix length, e.g. `10.0.1.5/24`; IPv4 first, then IPv6 where the network
   * has it.
   */
  readonly addresses: readonly string[];
}

export interface JobStatus {
  /** Rises with each new execution of the job. Each task has the iteration that it belongs to. */
  readonly iteration: number;
  /** When this iteration began, ms since the epoch. */
  readonly lastExecution: number;
  /** For scheduled jobs only. */
  readonly schedule?: ScheduleStatus;
}

export interface UpdateProgress {
  /** Slots that were out of date when the update began. */
  readonly total: number;
  /**
   * Slots whose new task has failed, oldest first: slot numbers, or node ids for global services.
   * Not recorded when the update ignores failures.
   */
  readonly failed: readonly (number | string)[];
}

export type UpdateOrder = 'stop-first' | 'start-first';

/**
 * An earlier spec of a service. The store keeps the latest ones for `service history` and `service
 * rollback`.
 */
export interface Revision extends StoreObject {
  readonly serviceId: string;
  readonly number: number;
  readonly spec: ServiceSpec;
  /** When it became the service's spec, ms since the epoch. */
  readonly since: number;
  readonly by?: string;
  /** The `Number` of the deploy that made it, if that is known. */
  readonly deploy?: number;
  /** The `Commit` of the deploy that made it. */
  readonly deployedFrom?: string;
  readonly isRollback?: true;
  /** How far its update had come when it was replaced. */
  readonly outcome?: 'applied' | 'updating' | 'overtaken' | 'paused' | 'rolled back';
  readonly trial?: RevisionTrial;
  /**
   * With `trial`: the revision that its own rollback would have gone to. Absent: the one before.
   */
  readonly follows?: number;
  /** The names of its networks by id, because they may be removed. */
  readonly networks?: Readonly<Record<string, string>>;
}

export interface UpdateStatus {
  readonly state: 'updating' | 'paused' | 'completed' | 'rollback_started' | 'rollback_paused' | 'rollback_completed';
  readonly startedAt?: number;
  readonly completedAt?: number;
  /** Absent: it is not paused, or a leader of an earlier release paused it. */
  readonly pausedAt?: number;
  readonly message: string;
  /** Of a rollback without a `RollbackConfig`, as chosen when it began. */
  readonly order?: UpdateOrder;
  readonly skip?: Skip;
  /** The first message of an automatic rollback, which may end before any client has looked. */
  readonly cause?: string;
}

/** `failed`: a slot has not succeeded, and its restart policy allows no further attempt. */
export type ServiceOutcome = 'open' | 'succeeded' | 'failed';
