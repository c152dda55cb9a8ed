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
  /** Runs the rollbacks that the last command has advised if it has failed, and those that they advise. */
  | { readonly does: 'follow the advice' }
  /** Runs `secret update` with the project's password, if a service is down that a failed command has left with another. */
  | { readonly does: 'catch up on the password' }
  | { readonly does: 'mend' | 'crash the database' | 'change the leader' | 'restart a host' | 'pass the night' };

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
  /** The highest exit code of the step's commands. A refusal that the user has got past is only in `commands`. */
  readonly code: number;
  readonly seconds: number;
  /**
   * By service: the images and passwords that serve, or `stopped`, `zero` or `down`. After a night,
   * the scheduled job has those with which it has completed.
   */
  readonly serving: Readonly<Record<string, string>>;
  /** By the stack's domain and published port: what a visitor meets there. */
  readonly addresses: Readonly<Record<string, Answer>>;
  /** The highest tag of the migrations that have completed. */
  readonly schema: number;
  /** What has happened during the step, and never should. */
  readonly harms: readonly string[];
  /** The image in the spec of each service. */
  readonly images: Readonly<Record<string, string>>;
  /** The step's last command that has rolled the stack back, or has refused to. */
  readonly rollback?: Rollback;
  readonly commands: readonly Command[];
  /** What the containers have done, in order. */
  readonly events: readonly ContainerEvent[];
  readonly history: readonly HistoryRow[];
}

export interface Answer {
  /** The service to which the address leads. Absent: none has it. */
  readonly key?: string;
  /** A container that will not crash listens where the address leads. */
  readonly isServed: boolean;
  readonly needsPassword?: true;
}

export interface Command {
  /** What the user has typed. The flags that all deploys of a list have are left out. */
  readonly line: string;
  readonly code: number;
  /** What it has printed, without its progress. */
  readonly text: string;
  /** It was refused, and the user has repeated it with this flag. `code` and `text` are the repetition's. */
  readonly repeatedWith?: string;
  /** When it began and when it exited, in ms of the cluster's clock. */
  readonly beganAt: number;
  readonly exitedAt: number;
  /** The specs before it, and when what it has set off has settled. */
  readonly before: Specs;
  readonly after: Specs;
  /** For a deploy: what its file describes. */
  readonly file?: Specs;
  /** For a deploy or the rollback of a stack: the history at its exit. */
  readonly history?: readonly HistoryRow[];
}

export type Specs = Readonly<Record<string, Spec>>;

export interface Spec {
  readonly image: string;
  /** The variables and limits, which only updates by hand set. */
  readonly settings: string;
  /** The content of the secret `pw`, if the service has it. */
  readonly password?: string;
  readonly replicas?: number;
  readonly isStopped?: boolean;
}

export interface ContainerEvent {
  /** In ms of the cluster's clock. */
  readonly at: number;
  readonly key: string;
  readonly image: string;
  readonly does: 'starts' | 'completes';
}

/** A row of `stack history`. The newest comes first. */
export type HistoryRow = Readonly<Record<'Deploy' | 'By' | 'State' | 'Outcome', string>>;

export interface Rollback {
  /** What it has printed, without its plan and its progress. */
  readonly told: readonly string[];
  /** It has changed nothing and advised `--to`, which the user has followed. `told` is that command's. */
  readonly wasAdvised?: true;
}

export interface Ending {
  /** The first deploy. */
  readonly first: Specs;
  /** One for each step that has ended. */
  readonly outcomes: readonly Outcome[];
  /** Why the next step has not ended: a command hangs, or an invariant of the simulator is broken. */
  readonly failure?: string;
}

export const down = 'down';
/** The domain and the published port that one service of a stack may have. */
export const [domain, publishedPort] = ['shop.test', 8080];
/** How a user catches up on the password. */
export const catchUpLine = 'secret update --detach shop_pw -';
/** The rounds of advice that a user follows. */
export const adviceRoundsMax = 4;
