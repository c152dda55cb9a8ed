import { mkdir, open, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { newId } from './ids.ts';
import { realRandom } from './real.ts';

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
  // With a fixed name, the next write removes what a crash left. But others could put a link there.
  const draft = shared ? `${path}.${newId(realRandom)}.new` : `${path}.new`;
  const file = await open(draft, shared ? 'wx' : 'w', 0o600);
  try {
    try {
      await writeFile(file, data);
      if (durable) await file.sync();
    } finally {
      await file.close();
    }
    await rename(draft, path);
  } catch (error) {
    await rm(draft, { force: true }).catch(() => {}); // the first error names the cause
    throw error;
  }
  if (!durable) return;
  // A name is stored in its folder, also that of a folder that was just made.
  const top = resolve(dirname(made ?? path));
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
  await folder.sync().finally(() => folder.close());
}
