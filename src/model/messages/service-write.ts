/** What a client sends beside the spec when it creates or updates a service. */

import type { DeployStep } from '../services/service.ts';

/** Where the history of a stack stood when a deploy began its plan. */
export interface DeployBasis {
  /** The number of the present deploy, or 0 without a history. */
  readonly present: number;
  /** A rollback had begun, and had not ended. A deploy may take over from that one. */
  readonly isReturning: boolean;
}

export function isSameBasis(one: DeployBasis, other: DeployBasis): boolean {
  return one.present === other.present && one.isReturning === other.isReturning;
}

/** What `stack deploy` records beside the spec that it writes. */
export interface DeployRecords {
  readonly step?: DeployStep;
  /**
   * With `step`, after a command's first write: the number that the history has given its deploy.
   * The write is refused if another deploy or a rollback has begun since.
   */
  readonly entry?: number;
  /** With `step`, in place of `entry`, for a command's first write. */
  readonly basis?: DeployBasis;
  /** The git commit that the image was built from. */
  readonly commit?: string;
  /** The names of the variables that are set. */
  readonly variables?: readonly string[];
  /** The id of the plan's `lastKeeper`, which the creation of this service removes. */
  readonly replaces?: string;
  /**
   * The volumes and node paths that this write may leave, since the check of the whole deploy has
   * let them through, and the keys of the records of removed services that it ends.
   */
  readonly leaves?: readonly string[];
  /** The spec's migrations that the same command of Docker's client has written before. */
  readonly sent?: readonly string[];
}

export interface RegistryAuthUpdate {
  /**
   * New credentials. Without them the service keeps its credentials, or returns to those of its
   * previous spec.
   */
  readonly registryAuth?: string;
  readonly registryAuthFrom?: 'spec' | 'previous-spec';
}

/**
 * The HTTP header of a client that reads a waiting write from `TsCluster` and `ServiceStatus`. All
 * others are shown it as an update under way (`api/services/waiting-write.ts`).
 */
export const readsQueueHeader = 'x-tscluster-reads-queue';
