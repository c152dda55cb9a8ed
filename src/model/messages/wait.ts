/** What a service's tasks, or the write beside it, wait for. */
export interface ApiWait {
  readonly Message: string;
  /** Waiting alone will not help. */
  readonly HasFailed: boolean;
  readonly Dependency?: string;
  /** Nothing is dropped: the wait goes on when somebody starts `Dependency`. */
  readonly NeedsStart?: true;
}
