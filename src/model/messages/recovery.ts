/** What a manager finds out before a recovery or a restore. */

/** The checks made before a cluster that lost its quorum is recovered from this manager. */
export interface RecoveryReport {
  /** Why recovery is refused. Empty: it is allowed. */
  readonly refusal: string;
  readonly managers: readonly SurveyedManager[];
  /**
   * When this manager last knew a leader, ms since the epoch. Absent: not since its daemon started.
   */
  readonly ledUntil?: number;
  /** The number of other nodes, and how many of them recently asked this manager for a leader. */
  readonly otherNodes: number;
  readonly searchingNodes: number;
}

export interface SurveyedManager {
  readonly nodeId: string;
  readonly hostname: string;
  readonly addr: string;
  readonly isSelf: boolean;
  /**
   * When the manager's newest change was made, ms since the epoch. Absent: the manager does not
   * answer.
   */
  readonly changedAt?: number;
}

export interface RestoreFile {
  readonly file: Uint8Array;
  /** Any text with the manager token or the unlock key of the file's time. */
  readonly secret: string;
}

/** What a restore on a member would undo. */
export interface RestorePreview {
  /** When the backup was made, ms since the epoch. */
  readonly madeAt: number;
  readonly changes: readonly string[];
  /** The names of the services that are restored as stopped. */
  readonly stopped: readonly string[];
  /** The node has a leader, and the last restore in place was from this file. */
  readonly isRestored: boolean;
}

export interface RestoredInPlace extends RestorePreview {
  readonly nodeId: string;
  /** The folder with the node's earlier store and identity. */
  readonly setAside: string;
  /** A backup file of the earlier state, if this node could read what may be the last copy. */
  readonly backup: string | undefined;
}
