/** What a row of the benchmark says. */

export type ClientName = 'tscluster' | 'docker';

/** What some rows need in the cluster, and all others are measured without. */
export interface Fixture {
  /** `$CLIENT` is the client of the rows. */
  readonly setUp: string;
  readonly tearDown: string;
}

/** Lines and scripts are bash. `contents.ts` has the files and objects that they name. */
export interface Row {
  /** What follows `tscluster`. */
  readonly line: string;
  /** What follows `docker`, if that client has the command. `true` stands for the same line. */
  readonly docker?: true | string;
  /** What tells this row from another with the same line. */
  readonly note?: string;
  readonly fixture?: Fixture;
  /** Scripts that run around the line, and are not timed. `$CLIENT` is the client that is. */
  readonly before?: string;
  readonly after?: string;
  /** The exit code of success, if it is not 0. */
  readonly exits?: number;
  /** The line has to exit with 1 and print this, so that no other error passes for a refusal. */
  readonly failure?: string;
  /** For a command that never ends: uses it, given its first output. Ctrl-C follows. */
  readonly use?: (output: string) => Promise<void>;
  /** A client may end before the tasks have changed. */
  readonly isDetached?: true;
  /** It talks to the spare node instead of the leader. */
  readonly isOnSpare?: true;
}
