/** What the store records of scheduled backups. See `design/backups.md`. */
import type { StoreObject } from '../store-object.ts';

/** In the cluster object. Times are ms since the epoch. */
export interface BackupStatus {
  /** The schedule counts from here. */
  readonly since: number;
  /**
   * Runs are suspended: the cluster was restored, and the original may still use the repository.
   * This is no `VolumeHold`.
   */
  readonly isHeld?: true;
  readonly running?: RunMark;
  readonly last?: EndedRun;
  /** Ids of the services that a restore of 0.2.0 has stopped. `manager/legacy` starts them. */
  readonly stoppedServices?: readonly string[];
}

/** Identifies a run of the backups. */
export interface RunMark {
  readonly id: string;
  /** When the run began. */
  readonly at: number;
}

export interface EndedRun extends RunMark {
  readonly endedAt: number;
  /** Empty: it has saved everything. */
  readonly failures: readonly string[];
  /** How many runs in a row have ended without a manifest. */
  readonly cuts: number;
  /** Why old backups were not removed. */
  readonly pruneError?: string;
  /** The longest first. Absent: it has paused nothing, or 0.2.0 has led. */
  readonly pauses?: readonly Pause[];
}

/** How long a run has paused the tasks that use a group of volumes. */
export interface Pause {
  readonly volumes: readonly string[];
  readonly ms: number;
}

/** A claim as it was saved. One name has several lineages if its writers are pinned apart. */
export interface SavedClaim {
  readonly volume: string;
  readonly lineage: string;
  readonly generation: number;
  readonly slots: readonly string[];
}

/** The store's record that the repository has a backup of one copy. */
export interface BackupRecord extends SavedClaim {
  /** The newest complete run with it. Absent: the store predates the end of its first one. */
  readonly last?: RunMark;
}

/** The row of a volume that the repository has, until its owner deletes it. Its id is the name. */
export interface Backup extends StoreObject {
  /** One for each lineage. */
  readonly folders: readonly BackupRecord[];
}
