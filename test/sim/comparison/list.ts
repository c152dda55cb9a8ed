/**
 * A list of commands, and how it has ended. Both are plain data, since they pass between this tree
 * and the process that runs another release.
 */

/** One thing that the user or the surroundings do. */
export type Action =
  | { readonly does: 'run'; readonly line: string; readonly stdin?: string }
  /** Merges `changes` into the services of the stack file, and deploys that. */
  | { readonly does: 'deploy'; readonly flags: string; readonly changes: Readonly<Record<string, object>> }
  /** Writes the project's file of the secret `pw`. */
  | { readonly does: 'write'; readonly password: string }
  /** Lets these services crash with an image or password. `mend` ends a refusal that is passing. */
  | { readonly does: 'refuse'; readonly part: string; readonly keys: readonly string[]; readonly isPassing?: true }
  | { readonly does: 'wait'; readonly seconds: number }
  | { readonly does: 'mend' | 'crash the database' | 'change the leader' | 'pass the night' };

/** The actions between two looks at the application. */
export interface Step {
  readonly kind: string;
  readonly actions: readonly Action[];
}

export interface List {
  /** The seed of the cluster, which decides the delays of its network and disks. */
  readonly timing: number;
  /** The services of the first stack file. */
  readonly services: Readonly<Record<string, object>>;
  readonly steps: readonly Step[];
}

/** What a user sees after a step. */
export interface Outcome {
  /** The highest exit code of the step's commands. */
  readonly code: number;
  readonly seconds: number;
  /**
   * By service: the images and passwords that serve, or `stopped`, `zero` or `down`. After a night,
   * the scheduled job has those with which it has completed.
   */
  readonly serving: Readonly<Record<string, string>>;
  /** The highest tag of the migrations that have completed. */
  readonly schema: number;
  /** What has happened during the step, and never should. */
  readonly harms: readonly string[];
}

export interface Ending {
  /** One for each step that has ended. */
  readonly outcomes: readonly Outcome[];
  /** Why the next step has not ended: a command hangs, or an invariant of the simulator is broken. */
  readonly failure?: string;
}

export const down = 'down';
