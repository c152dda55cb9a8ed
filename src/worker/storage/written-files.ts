/** Finds out whether a container has written to an anonymous volume. */

import { lstat, opendir } from 'node:fs/promises';
import { posix } from 'node:path';
import type { Clock } from '../../lib/clock.ts';
import type { AnonymousVolume } from '../../model/volumes/volume.ts';

export type Writes = Pick<AnonymousVolume, 'isWritten' | 'hasImageFiles'>;

export interface WriteSearch {
  /** The volume's files on the host. */
  readonly folder: string;
  /** When the image's files were all there, in ms since the epoch. */
  readonly filledAt: number;
  /** The paths in the volume at which the runtime makes empty files to mount something on. */
  readonly mountPoints: readonly string[];
  /** Whether the folders of caches and logs count too. */
  readonly isDatabase: boolean;
}

/** A volume with more files and folders counts as written, because deleting it would be a guess. */
const entriesMax = 200_000;
/** All searches of a node together take one part in so many of its time. */
const restFactor = 50;
const disposableFolder = /^(\.?cache|tmp|logs?|node_modules)$/;
/** These only hold an empty folder in Git, so no later image misses its own. */
const placeholder = /(^|\/)\.(keep|gitkeep|gitignore)$/;

/** Spaces out the searches of a node, so that large volumes which nobody writes cost little. */
export class WriteFinder {
  readonly #clock: Clock;
  /** When each volume that has no writes so far is searched again, by the monotonic clock. */
  readonly #dueAt = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Searches the volume if that is due, or if this is the last chance. */
  async find(search: WriteSearch, isLast: boolean): Promise<Writes> {
    const { folder } = search;
    const begunAt = this.#clock.monotonic();
    if (!isLast && begunAt < (this.#dueAt.get(folder) ?? 0)) return {};
    const writes = await findWrites(search);
    const now = this.#clock.monotonic();
    this.#dueAt.delete(folder);
    if (!isLast && writes.isWritten !== true)
      this.#dueAt.set(folder, now + (now - begunAt) * restFactor * (this.#dueAt.size + 1));
    return writes;
  }

  forget(folder: string): void {
    this.#dueAt.delete(folder);
  }
}

/**
 * Looks for a file or link that was made or written after the fill. New folders, owners and modes
 * do not count, since entry points set them at each start. The time of birth shows a file that was
 * copied with its old mtime, and `find` cannot read that time.
 */
async function findWrites(search: WriteSearch): Promise<Writes> {
  const { folder, filledAt } = search;
  let [isWritten, hasImageFiles] = [false, false];
  try {
    for await (const path of listFiles(search, () => isWritten)) {
      const stats = await lstat(posix.join(folder, path)).catch(() => undefined);
      // A file that has gone since it was listed shows that the container writes.
      const isNew = stats === undefined || (stats.birthtimeMs || stats.ctimeMs) > filledAt;
      isWritten ||= isNew || Math.min(stats.mtimeMs, stats.ctimeMs) > filledAt;
      hasImageFiles ||= !isNew && !placeholder.test(path);
      if (isWritten && hasImageFiles) break;
    }
  } catch {
    isWritten = true; // folders come and go, or cannot all be read
  }
  return isWritten ? { isWritten: true, ...(hasImageFiles && { hasImageFiles: true }) } : {};
}

/**
 * Lists the volume's files. Those of caches and logs come last, and only if `isWritten` by then. A
 * write there is no data, but a kept volume would freeze an image's `node_modules` like its code.
 */
async function* listFiles(search: WriteSearch, isWritten: () => boolean): AsyncIterable<string> {
  const { folder, mountPoints, isDatabase } = search;
  const [ordinary, disposable]: [string[], string[]] = [[''], []];
  let count = 0;
  for (const waiting of [ordinary, disposable]) {
    if (waiting === disposable && !isWritten()) return;
    for (const parent of waiting)
      for await (const entry of await opendir(posix.join(folder, parent))) {
        if (++count > entriesMax) throw new Error('too many files');
        const path = posix.join(parent, entry.name);
        if (mountPoints.includes(path)) continue;
        if (entry.isFile() || entry.isSymbolicLink()) yield path;
        else if (entry.isDirectory())
          (!isDatabase && disposableFolder.test(entry.name) ? disposable : waiting).push(path);
      }
  }
}
