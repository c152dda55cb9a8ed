import { ClusterError } from '../../lib/errors.ts';
import type { NoticeKind } from '../../model/notice-kinds.ts';

/** Keys from the top of a stack file down to a value. */
export type Path = readonly string[];

/** Paths as a tree. A key without keys below it ends a path. */
export interface PathTree extends Map<string, PathTree> {}

/** An error at a path of the file. `locatedError` adds the file's name and the line. */
export class PathError extends ClusterError {
  readonly path: Path;
  readonly reason: string;

  constructor(path: Path, reason: string, cause?: unknown) {
    super('invalid', `${path.length === 0 ? '(root)' : path.join('.')}${reason}`, { cause });
    this.path = path;
    this.reason = reason;
  }
}

/** Adds `path` to the errors of `act`. */
export function at<T>(path: Path, act: () => T): T {
  try {
    return act();
  } catch (error) {
    if (!(error instanceof ClusterError)) throw error;
    if (error instanceof PathError) throw new PathError([...path, ...error.path], error.reason, error.cause);
    throw new PathError(path, `: ${error.message}`, error);
  }
}

/** A variable that was replaced by nothing. */
export interface Unset {
  readonly name: string;
  readonly path: Path;
}

interface Place {
  readonly name: string;
  readonly line: number;
  readonly unset: readonly Unset[];
}

/**
 * Adds the file's name and the line to an error. Also names the unset variables in the wrong value,
 * which are the likely cause.
 */
export function locatedError(error: PathError, { name, line, unset }: Place): ClusterError {
  const inside = unset.filter(({ path }) => error.path.every((key, depth) => path[depth] === key));
  const names = [...new Set(inside.map((variable) => variable.name))];
  const hint = names.length === 0 ? '' : ` (not set in the shell or in .env: ${names.join(', ')})`;
  return new ClusterError('invalid', `${name}:${line}: ${error.message}${hint}`, { cause: error });
}

/**
 * Receives an obstacle. If the function returns, the work goes on without the part that is wrong.
 */
export type Refuse = (error: ClusterError) => undefined;

export const atOnce: Refuse = (error) => {
  throw error;
};

/** Runs `act`, and passes its `ClusterError` to `refuse`. Returns undefined in that case. */
export function attempt<T>(refuse: Refuse, act: () => T): T | undefined {
  try {
    return act();
  } catch (error) {
    if (!(error instanceof ClusterError)) throw error;
    refuse(error);
    return undefined;
  }
}

/** Something to say about a value of the file. */
export interface Finding {
  readonly kind: NoticeKind;
  /** See `Notice`. */
  readonly topic?: string;
  readonly path: Path;
  readonly text: string;
}
