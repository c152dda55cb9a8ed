/** What the API says of scheduled backups. */

import type { Way } from '../problem.ts';

/** Work of the leader on the repository. */
export type BackupWork = BackupRequest | RestoreAsRequest | EraseRequest;

/** Restores a backup of `volume` into the new volume `name`. */
export interface RestoreAsRequest {
  readonly kind: 'restore';
  readonly volume: string;
  readonly name: string;
  /** The id of a run. Absent: the newest that has the volume. */
  readonly at?: string;
  readonly node?: string;
}

/** Erases a deleted volume from the backups. */
export interface EraseRequest {
  readonly kind: 'erase';
  readonly volume: string;
  /** Without it, the job ends with a `Refusal` that says what would be erased. */
  readonly force: boolean;
}

/** The work that `backups.begin` takes. */
export type BackupRequest =
  | { readonly kind: 'run' | 'check' }
  | {
      readonly kind: 'restore';
      /** `images`: only the pushed images that no manager has, which `all` includes. */
      readonly of: 'images' | 'all' | { readonly volume: string };
      /** The id of a run. Absent: the newest that has each volume. */
      readonly at?: string;
      readonly node?: string;
      /** The restore may replace files that a node has. */
      readonly force?: boolean;
      /** The restore may leave a task's other volumes as they are. */
      readonly partial?: boolean;
    };

/** The progress of a `BackupWork`. The leader keeps it in memory only. */
export interface BackupJob {
  readonly ID: string;
  readonly IsOver: boolean;
  /** What the job has done so far. */
  readonly Lines: readonly string[];
  /** What the job does now, with the bytes so far and, if known, in all. */
  readonly Step?: { readonly Text: string; readonly Bytes: number; readonly Total?: number };
  readonly Warnings: readonly string[];
  /** The job has failed, unless this list is empty. */
  readonly Failures: readonly string[];
  /** What ends the failures that another try would repeat. Absent: there are none. */
  readonly Ways?: readonly Way[];
  /** Why a restore or an erasure needs `force`. The job has then changed nothing. */
  readonly Refusal?: string;
  /** The names of the services that a restore has given all their volumes. */
  readonly Services: readonly string[];
  /** The slots of those services that own a restored volume, such as `db.2`. */
  readonly Slots: readonly string[];
}

/** A complete run in the repository. */
export interface BackupRun {
  readonly ID: string;
  readonly CreatedAt: string;
  /** The size of all archives of the run, before restic removes duplicates. */
  readonly Size: number;
  /** How many volumes and databases' binds the run has not saved. All images count as one. */
  readonly Failed: number;
  /** What the run saved and the repository no longer has. Absent: nothing. */
  readonly Removed?: { readonly Volumes: number; readonly Images: boolean };
  readonly Volumes: readonly BackupOfVolume[];
  /** The id of the cluster that has made the run, unless that is this one. */
  readonly OtherCluster?: string;
}

/** What the repository holds. */
export interface BackupListing {
  /** This cluster's runs, oldest first. */
  readonly Runs: readonly BackupRun[];
  /** Absent: no other cluster has a backup there, or the access is limited. */
  readonly Others?: OtherBackups;
}

/** The backups that other clusters have made in the repository. */
export interface OtherBackups {
  /** One line with the number of backups, the time of the newest, and the manual's page. */
  readonly Summary: string;
  /** The commands that bring such a cluster back. Absent: this cluster has a backup of its own. */
  readonly Advice?: string;
  /** The runs, oldest first within each cluster. Absent: this cluster has a backup of its own. */
  readonly Runs?: readonly BackupRun[];
}

export interface BackupOfVolume {
  readonly Name: string;
  readonly Node: string;
  readonly Slots: readonly string[];
  readonly Size: number;
  readonly PausedMs: number;
  /** How many files changed or vanished while a live backup read them. Absent: none are known. */
  readonly ChangedFiles?: number;
}

/** One manager's access to the repository. */
export interface ClusterBackups {
  /** Lists the runs of all clusters, oldest first within each cluster. */
  list(): Promise<readonly BackupRun[]>;
  /**
   * Creates the repository of this `restic.env` if there is none, and has every manager open it.
   * Returns warnings. Errors: `invalid`; `failed_precondition`, with restic's reason.
   */
  prepare(text: string, what: string): Promise<readonly string[]>;
}

/**
 * How long restic may take to open a repository. Without a limit, restic would retry a dead server
 * for 15 minutes.
 */
export const openLimitMs = 30_000;
