/** What a manager finds out before a recovery. */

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
