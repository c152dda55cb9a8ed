/** What the store records of scheduled backups. See `design/backups.md`. */
import type { StoreObject } from '../store-object.ts';

/** The status of backups, which the cluster object stores. Times are ms since the epoch. */
export interface BackupStatus {
  /** The time from which the schedule counts. */
  readonly since: number;
  /**
   * Runs are suspended: the cluster was restored, and the original may still use the repository.
   * This is no `VolumeLock`.
   */
  readonly isHeld?: true;
  readonly running?: RunMark;
  readonly last?: EndedRun;
  /** The volumes whose erasure has begun and not ended. Their data may outlast their snapshots. */
  readonly erasing?: readonly string[];
  /** What users have erased from the run that was the newest at the last erasure. */
  readonly erased?: ErasedParts;
  /** Ids of the services that a restore of 0.2.0 has stopped. `manager/legacy` starts them. */
  readonly stoppedServices?: readonly string[];
}

export interface ErasedParts {
  readonly runId: string;
  /** The numbers by which the run's manifest names the snapshots. */
  readonly parts: readonly number[];
}

/** Identifies a run of the backups. */
export interface RunMark {
  readonly id: string;
  /** When the run began. */
  readonly at: number;
}

export interface EndedRun extends RunMark {
  readonly endedAt: number;
  /** What the run could not save. Empty: the run has saved everything. */
  readonly failures: readonly string[];
  /** How many runs in a row have ended without a manifest. */
  readonly cuts: number;
  /** Why old backups were not removed. */
  readonly pruneError?: string;
  /** The pauses of the run, longest first. Absent: the run has paused nothing. */
  readonly pauses?: readonly Pause[];
}

/** How long a run has paused the tasks that use a group of volumes. */
export interface Pause {
  readonly volumes: readonly string[];
  readonly ms: number;
}

/**
 * A claim as a backup saved it. One volume name has several lineages if its writers are pinned to
 * different nodes.
 */
export interface SavedClaim {
  readonly volume: string;
  readonly lineage: string;
  readonly generation: number;
  readonly slots: readonly string[];
}

/** The store's record that the repository has a backup of one copy. */
export interface BackupRecord extends SavedClaim {
  /**
   * The newest complete run that has this copy. Absent: this state of the store is from before the
   * end of the first such run.
   */
  readonly last?: RunMark;
}

/**
 * Records that the repository has backups of a volume, until its owner deletes the volume. The id
 * is the volume's name.
 */
export interface Backup extends StoreObject {
  /** One record for each lineage. */
  readonly folders: readonly BackupRecord[];
}
