/**
 * The folders of hosts in which a service's only replica keeps files. `design/volumes.md` has why.
 */

/**
 * Records where a service's only replica last ran, and which of its writable binds had files.
 *
 * 1. The next task goes to that node while the node is up and fits.
 * 2. Any node rejects the task if one of those folders is empty there. So shared storage fails
 *    over, and a share that is not mounted is noticed.
 * 3. A rejection uses up no attempt. Each node that fits is tried, and the task then waits.
 * 4. The record follows the folder: one that its task empties is no longer asked for.
 * 5. Only `task move --without-data` gives the files up.
 */
export interface BindHome {
  /** The service's name, because a service that is created again has the same files. */
  readonly service: string;
  readonly serviceId: string;
  readonly nodeId: string;
  /** The node's name, which outlasts its removal. */
  readonly hostname: string;
  /** The sources that had files, as the spec writes them. */
  readonly filled: readonly string[];
  /** The nodes that have rejected a task since then, each with its last rejection, oldest first. */
  readonly rejections?: readonly BindRejection[];
}

export interface BindRejection {
  readonly nodeId: string;
  /** By the leader's clock, ms since the epoch. */
  readonly at: number;
}

/** A path that a task's node has to watch. */
export interface TaskBind {
  readonly path: string;
  /** The node rejects the task if there is no file at or below the path. */
  readonly needsFiles?: true;
}

/** Files that do not count: they keep an empty folder in git, or a file manager leaves them. */
export const placeholders: readonly string[] = ['.gitkeep', '.keep', '.gitignore', '.DS_Store'];

/** The most binds of one task that count. */
export const bindsMax = 32;
/** The most records in the cluster. Those of removed services go first. */
export const bindHomesMax = 1_000;
