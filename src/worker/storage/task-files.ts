/**
 * Secrets and configs as files for one task. They are written into a directory on tmpfs that only
 * root can enter, one subdirectory per task, and bind-mounted read-only into the container; they
 * are deleted when it exits. An existing tmpfs is used where there is one: a mount made here would
 * not be seen by a containerd in another mount namespace.
 */

import { chmod, chown, mkdir, readdir, rmdir, writeFile } from 'node:fs/promises';
import { join, posix } from 'node:path';
import { ClusterError } from '../../lib/errors.ts';
import { SerialQueue } from '../../lib/serial-queue.ts';
import { isPacked } from '../../model/services/packed-files.ts';
import type { FileTarget } from '../../model/spec.ts';
import { isMissing, removeTree } from '../system/files.ts';
import { isMemory, memoryFolderName, privateDirectory, sharedMemory } from '../system/memory-folder.ts';
import { run } from '../system/run.ts';
import { type Owner, unpackFiles } from './packed-files.ts';

export interface TaskFile {
  readonly kind: 'secret' | 'config';
  readonly name: string;
  readonly file: FileTarget | undefined;
  /** Base64. */
  readonly data: string;
}

export interface FileMount {
  readonly source: string;
  readonly destination: string;
}

const defaultMode = 0o444;

export class TaskFiles {
  readonly #stateDir: string;
  /**
   * Serialises changes of the root folder. It is removed with its last task, which must not happen
   * while the next task makes its folder.
   */
  readonly #rootChanges = new SerialQueue();
  #root: Promise<string> | undefined;

  constructor(stateDir: string) {
    this.#stateDir = stateDir;
  }

  /** Writes the files and returns their mounts. Safe to repeat. Packed files belong to `owner`. */
  async write(
    taskId: string,
    files: readonly TaskFile[],
    owner: Owner = { uid: 0, gid: 0 },
  ): Promise<readonly FileMount[]> {
    if (files.length === 0) return [];
    const root = await this.#rootDirectory();
    const directory = join(root, taskId);
    await this.#rootChanges.run(async () => {
      await privateDirectory(root);
      await mkdir(directory, { recursive: true, mode: 0o700 });
    });
    const mounts: FileMount[] = [];
    for (const [at, entry] of files.entries()) {
      const source = join(directory, `${at}`);
      await removeTree(source);
      if (isPacked(entry.file)) await unpackFiles(Buffer.from(entry.data, 'base64'), source, owner);
      else await writeOne(source, entry);
      mounts.push({ source, destination: targetOf(entry) });
    }
    return mounts;
  }

  /** Deletes the files, so that an ended container's secrets cannot be read. */
  async erase(taskId: string): Promise<void> {
    await removeTree(join(await this.#rootDirectory(), taskId));
  }

  async remove(taskId: string): Promise<void> {
    await this.erase(taskId);
    const root = await this.#rootDirectory();
    // Succeeds only after the last task's files are gone.
    await this.#rootChanges.run(() => rmdir(root)).catch(() => {});
  }

  async list(): Promise<readonly string[]> {
    try {
      return (await readdir(await this.#rootDirectory())).toSorted();
    } catch (error) {
      if (isMissing(error)) return [];
      throw error;
    }
  }

  #rootDirectory(): Promise<string> {
    this.#root ??= rootInMemory(this.#stateDir).catch((error: unknown) => {
      this.#root = undefined;
      throw error;
    });
    return this.#root;
  }
}

/**
 * Returns a file's path in the container. As in Docker, secrets are relative to /run/secrets, and
 * configs to the root.
 */
export function targetOf(entry: Pick<TaskFile, 'kind' | 'name' | 'file'>): string {
  const name = entry.file?.Name === undefined || entry.file.Name === '' ? entry.name : entry.file.Name;
  if (name.startsWith('/')) return posix.normalize(name);
  return posix.normalize(posix.join(entry.kind === 'secret' ? '/run/secrets' : '/', name));
}

async function writeOne(path: string, entry: TaskFile): Promise<void> {
  const uid = idOf(entry.file?.UID, entry);
  const gid = idOf(entry.file?.GID, entry);
  await writeFile(path, Buffer.from(entry.data, 'base64'), { mode: 0o600, flag: 'wx' });
  await chown(path, uid, gid);
  await chmod(path, (entry.file?.Mode ?? defaultMode) & 0o7777);
}

function idOf(text: string | undefined, entry: TaskFile): number {
  const value = text === undefined || text === '' ? 0 : Number(text);
  if (Number.isInteger(value) && value >= 0 && value < 2 ** 31) return value;
  throw new ClusterError('invalid', `${entry.kind} ${entry.name}: invalid owner "${text ?? ''}"`);
}

async function rootInMemory(stateDir: string): Promise<string> {
  const parent = await sharedMemory();
  if (parent !== undefined) return join(parent, memoryFolderName(stateDir));
  const mounted = join(stateDir, 'secrets');
  await mkdir(mounted, { recursive: true, mode: 0o700 });
  if (!(await isMemory(mounted)))
    await run('mount', ['-t', 'tmpfs', '-o', 'mode=0700,nosuid,nodev,noexec', 'tmpfs', mounted]);
  return mounted;
}
