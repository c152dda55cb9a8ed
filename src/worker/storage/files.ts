/** File helpers for the worker's state: atomic writes, tolerant reads and removals. */
import { close, open as openFd, writeFile } from 'node:fs';
import { mkdir, open, readdir, readFile, rename, rm } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { promisify } from 'node:util';

/** As `writeFile` of `node:fs/promises`, whose file handle costs more than a small write. */
export const writeSmallFile = promisify(writeFile);

/** Creates an empty file that only its owner can read, unless the file exists. */
export function touch(path: string): Promise<void> {
  return new Promise((resolve, reject) => {
    openFd(path, 'a', 0o600, (error, fd) => (error === null ? close(fd, () => resolve()) : reject(error)));
  });
}

/** Readers see the old or the new content, never a part; with `durable` also after a power cut. */
export async function writeAtomically(path: string, data: string | Uint8Array, durable: boolean): Promise<void> {
  const made = await mkdir(dirname(path), { recursive: true, mode: 0o700 });
  const temporary = `${path}.new`;
  const file = await open(temporary, 'w', 0o600);
  try {
    await file.writeFile(data);
    if (durable) await file.sync();
  } finally {
    await file.close();
  }
  await rename(temporary, path);
  if (!durable) return;
  // A name is stored in its folder, also that of a folder that was just made.
  const top = resolve(dirname(made ?? path));
  for (let name = resolve(path); name !== top; name = dirname(name)) await syncFolder(dirname(name));
}

export async function syncFolder(path: string): Promise<void> {
  const folder = await open(path, 'r');
  await folder.sync().finally(() => folder.close());
}

/** Undefined when there is no such file. */
export async function readOrUndefined(path: string): Promise<string | undefined> {
  try {
    return await readFile(path, 'utf8');
  } catch (error) {
    if (isMissing(error)) return undefined;
    throw error;
  }
}

/** Undefined also for what a power cut has left of the file. */
export async function readJson<T>(path: string): Promise<T | undefined> {
  const text = await readOrUndefined(path);
  try {
    return text === undefined ? undefined : (JSON.parse(text) as T);
  } catch {
    return undefined;
  }
}

/** Empty when there is no such folder. */
export async function namesIn(folder: string): Promise<readonly string[]> {
  try {
    return await readdir(folder);
  } catch (error) {
    if (isMissing(error)) return [];
    throw error;
  }
}

export async function removeTree(path: string): Promise<void> {
  await rm(path, { recursive: true, force: true });
}

export function isMissing(error: unknown): boolean {
  const code = (error as { code?: unknown }).code;
  return code === 'ENOENT' || code === 'ENOTDIR';
}
