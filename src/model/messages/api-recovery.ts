/** The API's documents about a recovery and a restore. */

export interface ApiRecovery {
  /** Why recovery from this manager is refused. Empty: it is allowed. */
  readonly Refusal: string;
  readonly Managers: readonly {
    readonly Hostname: string;
    readonly Addr: string;
    readonly Self: boolean;
    /** The time of the manager's newest data. Absent if the manager does not answer. */
    readonly ChangedAt?: string;
  }[];
  readonly LedUntil?: string;
  readonly OtherNodes: number;
  readonly SearchingNodes: number;
}

/** What a restore on a member would undo. */
export interface ApiRestorePreview {
  /** When the backup was made. */
  readonly CreatedAt: string;
  /** One line for each object that goes back. */
  readonly Changes: readonly string[];
  /** The services with data whose image has changed since. They are restored as stopped. */
  readonly Stopped: readonly string[];
  /** The node has a leader, and the last restore in place was from this file. */
  readonly IsRestored: boolean;
}

export interface ApiRestoredInPlace extends ApiRestorePreview {
  readonly NodeID: string;
  /** The folder with the node's earlier store. */
  readonly SetAside: string;
  /** A backup file of the earlier state, if the node wrote one. */
  readonly Backup?: string;
}
