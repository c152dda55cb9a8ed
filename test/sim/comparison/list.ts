/**
 * A list of commands, and how it has ended. Both are plain data, since they pass between this tree
 * and the process that runs another release.
 */

/** One thing that the user or the surroundings do. */
export type Action =
  | { readonly does: 'run'; readonly line: string; readonly stdin?: string }
  /** `service update` with these flags. */
  | { readonly does: 'update'; readonly key: string; readonly flags: string }
  /** The registry denies the first node this image, or without one no longer any. */
  | { readonly does: 'deny'; readonly image?: string }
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
  /** Deploys and updates look their images up, as they do by default. */
  readonly looksUp: boolean;
  /** The services of the first stack file. */
  readonly services: Readonly<Record<string, object>>;
  readonly volumes: Readonly<Record<string, object>>;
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
  /** The image in the spec of each service. */
  readonly images: Readonly<Record<string, string>>;
  /** The step's last command that has rolled the stack back, or has refused to. */
  readonly rollback?: Rollback;
}

export interface Rollback {
  /** What it has printed, without its plan and its progress. */
  readonly told: readonly string[];
  /** It has changed nothing and advised `--to`, which the user has followed. `told` is that command's. */
  readonly wasAdvised?: true;
}

export interface Ending {
  /** One for each step that has ended. */
  readonly outcomes: readonly Outcome[];
  /** Why the next step has not ended: a command hangs, or an invariant of the simulator is broken. */
  readonly failure?: string;
}

export const down = 'down';
