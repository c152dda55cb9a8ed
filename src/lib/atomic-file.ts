import { mkdir, open, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { newId } from './ids.ts';
import { realRandom } from './real.ts';
import { Semaphore } from './semaphore.ts';

/**
 * A sync holds one of the four threads of the pool for as long as a busy disk takes. The syncs of
 * many volumes get half of them, so that Raft's log does not queue behind them all.
 */
const syncs = new Semaphore(2);

export interface WriteOptions {
  /** False skips the syncs: a power cut may then leave the old content, or none. */
  readonly durable?: boolean;
  /** Other users or processes may write to the folder. It must exist. */
  readonly shared?: boolean;
}

/**
 * Replaces a file with one that only its owner can read. Readers see the old or the new content,
 * never a part.
 */
export async function writeAtomically(
  path: string,
  data: string | Uint8Array | AsyncIterable<Uint8Array>,
  { durable = true, shared = false }: WriteOptions = {},
): Promise<void> {
  const made = shared ? undefined : await makeFolder(dirname(path), 0o700);
  // A fixed name lets the next write remove what a crash left. In a shared folder the name is
  // random, because others could put a link at a known name.
  const draft = shared ? `${path}.${newId(realRandom)}.new` : `${path}.new`;
  const file = await open(draft, shared ? 'wx' : 'w', 0o600);
  try {
    try {
      await writeFile(file, data);
      if (durable) await syncs.run(() => file.sync());
    } finally {
      await file.close();
    }
    await rename(draft, path);
  } catch (error) {
    await rm(draft, { force: true }).catch(() => {}); // the first error names the cause
    throw error;
  }
  if (durable) await syncNames(path, made ?? path);
}

/** Removes a file, if it exists, so that no power cut brings it back. */
export async function removeDurably(path: string): Promise<void> {
  await rm(path, { force: true });
  await syncFolder(dirname(path)).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT') throw error;
  });
}

/**
 * Makes a folder with its parents, so that they outlive a power cut. A synced file is lost with a
 * folder whose own name was never synced.
 */
export async function makeFolderDurably(path: string, mode?: number): Promise<void> {
  const made = await makeFolder(path, mode);
  if (made !== undefined) await syncNames(path, made);
}

/** Syncs the folders that store the names from `path` up to `highest`. */
async function syncNames(path: string, highest: string): Promise<void> {
  const top = resolve(dirname(highest));
  for (let name = resolve(path); name !== top; name = dirname(name)) await syncFolder(dirname(name));
}

/** Makes a folder with its parents, and returns the first one that was missing. */
export async function makeFolder(path: string, mode = 0o777): Promise<string | undefined> {
  try {
    return await mkdir(path, { recursive: true, mode });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT' || dirname(path) === path) throw error;
    // With `recursive`, Node.js reports a full or read-only disk as ENOENT.
    const made = await makeFolder(dirname(path), mode);
    await mkdir(path, { mode });
    return made ?? path;
  }
}

export async function syncFolder(path: string): Promise<void> {
  const folder = await open(path, 'r');
  await syncs.run(() => folder.sync()).finally(() => folder.close());
}
