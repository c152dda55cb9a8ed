/**
 * The history of a stack. One of its services stores the list of deploys, and each service stores
 * what it had in them. So a step of a deploy writes little, and the history ends with the stack's
 * last service.
 */
import type { ServiceMode } from '../spec.ts';

/** The ids of two versions of a route's secret, or of the config of its error page. */
export interface SecretChange {
  readonly Before: string;
  readonly After: string;
}

export interface StackHistory {
  /** Oldest first. */
  readonly deploys: readonly DeployRecord[];
  /** The number of the deploy that was made or returned to last. */
  readonly present: number;
  /** The deploy that a rollback has left for the present one. Absent: no rollback has led here. */
  readonly left?: number;
  /** That rollback was the one of `--rollback-on-failure`, and no user has asked for one since. */
  readonly isAutomatic?: true;
  /** The target of a rollback that has begun, and has not ended. */
  readonly returningTo?: number;
  /**
   * When the leader last stored an outcome, and when the service that has this record was last
   * written otherwise, both in ms since the epoch.
   */
  readonly judged?: { readonly at: number; readonly writtenAt: number };
  /** The last services that were removed, oldest first. Up to `removedNamesMax`. */
  readonly removed?: readonly RemovedService[];
}

/** `first` and `last` are the numbers of the deploys that had the service. */
interface RemovedService {
  readonly name: string;
  readonly first: number;
  readonly last: number;
  /** The deploys in which it had each of its routes and ports (`addresses.ts`). Absent: unknown. */
  readonly served?: Readonly<Record<string, readonly number[]>>;
  /** The deploy `last` had changed it. */
  readonly isChanged?: true;
}

export interface DeployRecord {
  readonly number: number;
  /**
   * The deploy that was the present one when this one began, or the last one before it that the
   * history still has.
   */
  readonly follows?: number;
  /**
   * The `Number` that its client sends with each step. Absent: the record stands for changes by
   * hand or by another client.
   */
  readonly asked?: number;
  /** Ms since the epoch. */
  readonly at: number;
  readonly by?: string;
  readonly commit?: string;
  /** What has happened to secrets of routes since `follows`. Up to `secretChangesMax`. */
  readonly routeSecrets?: readonly SecretChange[];
  /**
   * The services with a route that did not work when the deploy began. The routes of all others
   * have to stay open. Absent: unknown, or more than `failuresMax`.
   */
  readonly closedBefore?: readonly string[];
  /**
   * The services whose first tasks waited for a dependency when the deploy began, so that it may
   * set their start off. Up to `failuresMax`.
   */
  readonly waitingBefore?: readonly string[];
  /**
   * The services with a route that worked before the deploy, and of which a proxy reaches no task.
   * Up to `failuresMax`. `since`: when the leader first found one.
   */
  readonly unreached?: { readonly since: number; readonly services: readonly string[] };
  /** Its client has yet to send a step. */
  readonly hasStepsLeft?: true;
  /** Absent: the deploy has neither worked nor failed so far. */
  readonly outcome?: DeployOutcome;
}

/** The most services that the record of a deploy names. */
export const failuresMax = 50;

export interface DeployFailure {
  readonly service: string;
  readonly message: string;
  /** The service has only waited for another one, which has failed. */
  readonly isBlocked?: true;
}

export interface DeployOutcome {
  /** `worked` is final. */
  readonly state: 'worked' | 'failed' | 'unfinished';
  /** The services that are the cause of any other state. Up to `failuresMax`. */
  readonly services: readonly string[];
  /** Why the first of them has failed. */
  readonly message?: string;
  /**
   * Each service that has failed, and then those that were blocked. Up to `failuresMax`. Absent in
   * a record of 0.9.0.
   */
  readonly failures?: readonly DeployFailure[];
  /** How many further services have failed or were blocked. */
  readonly more?: number;
  /** Some services are still under way, and each of them will work or fail without a command. */
  readonly isOpen?: true;
  /** It has not worked, but a service that it changed has served. */
  readonly isInPart?: true;
  /** One of its migrations or one-time jobs has not succeeded. */
  readonly lacksRun?: true;
}

/** What a service had in one deploy, and in all later ones up to its next point. */
export interface DeployPoint {
  readonly deploy: number;
  readonly revision: number;
  /** Recorded too, because scaling makes no revision. */
  readonly mode: ServiceMode;
  /** That deploy has worked only if this service does, as when it has written the service. */
  readonly isChanged?: true;
  /** That deploy's write has not been made, so `revision` is still the one from before it. */
  readonly isWaiting?: true;
}
