/**
 * What the scripts of a move and of a snapshot share. Both copy again only the files that have
 * changed. Size and mtime do not show every write, but the ctime does: `design/volumes.md`.
 */
import { type EmbeddedProgram, embed } from '../system/embedded.ts';

export const commonFunctions: EmbeddedProgram = embed('src/worker/storage/embedded/common.sh');

/**
 * A file counts as settled this long after its ctime. A write sets the ctime before it copies its
 * bytes, and a file system's clock is coarse.
 */
export const settleMs = 60_000;

/** Formats the latest ctime of a file that has settled by `now`, in seconds for `find`. */
export function formatSettledAt(now: number): string {
  return ((now - settleMs) / 1000).toFixed(3);
}
