/** What the wait for services knows of the deploy that has written them. */

export interface DeployState {
  readonly hasWorked: boolean;
  /** The leader still judges some of its services, and has a deadline for each. */
  readonly isOpen: boolean;
  /** Another deploy or a rollback has begun, so the leader judges this one no further. */
  readonly isOvertaken: boolean;
  /** The cause, by the name of each service that has failed or was blocked. */
  readonly failures: ReadonlyMap<string, string>;
}

/** Reads the leader's verdict. Each method gives undefined if the leader has no record to judge. */
export interface DeployJudge {
  look(): Promise<DeployState | undefined>;
  /**
   * Waits until the leader has stored its verdict. `hasFailed`: the wait has seen a failure, so the
   * services that are still under way cannot change the verdict.
   */
  awaitVerdict(hasFailed: boolean): Promise<DeployState | undefined>;
}

export const overtakenText = 'another deploy or a rollback has begun before this deploy had worked';
