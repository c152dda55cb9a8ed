/** The real file system. */
import { constants, promises as fs, write } from 'node:fs';
import { dirname, resolve } from 'node:path';
import type { FileHandle, FileSystem, OpenMode } from './file-system.ts';
import { DirectoryLocked } from './file-system.ts';

/**
 * The flag for synced writes, which not every platform has. Without it, fdatasync follows every
 * synced write.
 */
const syncedFlag: number | undefined = constants.O_DSYNC;

const flagsOf: Readonly<Record<OpenMode, number>> = {
  read: constants.O_RDONLY,
  write: constants.O_RDWR,
  create: constants.O_RDWR | constants.O_CREAT | constants.O_EXCL,
  synced: constants.O_RDWR | (syncedFlag ?? 0),
};

class NodeFile implements FileHandle {
  readonly #file: fs.FileHandle;
  readonly #path: string;
  readonly #syncEachWrite: boolean;

  constructor(file: fs.FileHandle, path: string, syncEachWrite: boolean) {
    this.#file = file;
    this.#path = path;
    this.#syncEachWrite = syncEachWrite;
  }

  async size(): Promise<number> {
    return (await this.#file.stat()).size;
  }

  async read(position: number, length: number): Promise<Uint8Array> {
    const buffer = new Uint8Array(length);
    let filled = 0;
    while (filled < length) {
      const { bytesRead } = await this.#file.read(buffer, filled, length - filled, position + filled).catch(this.#fail);
      if (bytesRead === 0) break;
      filled += bytesRead;
    }
    return buffer.subarray(0, filled);
  }

  /**
   * Writes through the callback form of Node.js's `write`, which costs half of what the promise
   * form does. That matters because a commit waits for each write.
   */
  readonly #plain = {
    write: (bytes: Uint8Array, from: number, length: number, position: number) =>
      new Promise<{ readonly bytesWritten: number }>((resolve, reject) => {
        write(this.#file.fd, bytes, from, length, position, (error, bytesWritten) => {
          if (error) reject(error);
          else resolve({ bytesWritten });
        });
      }),
  };

  async write(position: number, bytes: Uint8Array): Promise<void> {
    try {
      await writeFully(this.#plain, position, bytes);
      if (this.#syncEachWrite) await this.#file.datasync();
    } catch (error) {
      this.#fail(error);
    }
  }

  /**
   * Adds the file's path to an error, and throws it. Node.js names the file only in the errors of
   * calls that take a path.
   */
  readonly #fail = (error: unknown): never => {
    if (!(error instanceof Error)) throw error;
    throw Object.assign(error, { message: `${error.message} '${this.#path}'`, path: this.#path });
  };

  sync(): Promise<void> {
    return this.#file.sync().catch(this.#fail);
  }

  truncate(length: number): Promise<void> {
    return this.#file.truncate(length);
  }

  close(): Promise<void> {
    return this.#file.close();
  }
}

/**
 * Writes all of `bytes`, in several calls if needed. The system may write less than it was asked
 * to, near a limit of the disk or of the process.
 */
export async function writeFully(
  file: {
    write(
      bytes: Uint8Array,
      from: number,
      length: number,
      position: number,
    ): Promise<{ readonly bytesWritten: number }>;
  },
  position: number,
  bytes: Uint8Array,
): Promise<void> {
  let written = 0;
  while (written < bytes.length) {
    const { bytesWritten } = await file.write(bytes, written, bytes.length - written, position + written);
    if (bytesWritten === 0) throw new Error('Cannot write file: no progress');
    written += bytesWritten;
  }
}

/** The file system of this machine. */
export const nodeFileSystem: FileSystem = {
  async makeDirectory(path) {
    const highest = (await fs.mkdir(path, { recursive: true, mode: 0o700 })) ?? path;
    // The parent of each new directory is synced, because the parent holds the new name.
    const top = resolve(dirname(highest));
    for (let name = resolve(path); name !== top; name = dirname(name)) await syncDirectory(dirname(name));
  },
  async list(path) {
    return (await fs.readdir(path)).sort();
  },
  async open(path, mode) {
    const file = await fs.open(path, flagsOf[mode], 0o600);
    return new NodeFile(file, path, mode === 'synced' && syncedFlag === undefined);
  },
  rename: (from, to) => fs.rename(from, to),
  remove: (path) => fs.unlink(path),
  syncDirectory,
  lock,
};

async function syncDirectory(path: string): Promise<void> {
  await using directory = await fs.open(path, constants.O_RDONLY);
  await directory.sync();
}

const heldHere = new Set<string>();

/**
 * Takes a lock by creating a file, because Node.js has no flock. The file names its owner by
 * process id, start time and boot, so that a stale file can be recognised.
 */
async function lock(path: string): Promise<() => Promise<void>> {
  if (heldHere.has(path)) throw new DirectoryLocked(`Cannot lock ${path}: it is in use in this process`);
  heldHere.add(path);
  try {
    await writeLock(path);
  } catch (error) {
    heldHere.delete(path);
    throw error;
  }
  return async () => {
    if (!heldHere.delete(path)) return;
    await fs.rm(path, { force: true });
  };
}

/**
 * Creates the lock file through a hard link, which makes the file appear together with its
 * contents. An empty file could look like a stale one.
 */
async function writeLock(path: string): Promise<void> {
  const owner = (await identify(process.pid)) ?? String(process.pid);
  const draft = `${path}.${String(process.pid)}`;
  await fs.writeFile(draft, owner, { mode: 0o600 });
  try {
    for (let attempt = 0; attempt < 3; attempt++) {
      try {
        return await fs.link(draft, path);
      } catch (error) {
        if (!isErrno(error, 'EEXIST')) throw error;
      }
      await removeLeftover(path);
    }
  } finally {
    await fs.rm(draft, { force: true });
  }
  throw new DirectoryLocked(`Cannot lock ${path}: others keep taking it`);
}

/**
 * Removes a stale lock file. Throws DirectoryLocked when the owner of the lock is still running.
 */
async function removeLeftover(path: string): Promise<void> {
  const holder = await readText(path);
  if (holder === undefined) return;
  const pid = Number.parseInt(holder, 10);
  const alive = pid > 0 && pid !== process.pid ? await identify(pid) : undefined;
  if (alive !== undefined && (alive === holder || !alive.includes(' '))) {
    throw new DirectoryLocked(`Cannot lock ${path}: it is in use by process ${String(pid)}`);
  }
  // The file is renamed first, so that it can be put back if the lock has a new owner by now.
  const moved = `${path}.${String(process.pid)}.old`;
  try {
    await fs.rename(path, moved);
  } catch (error) {
    if (isErrno(error, 'ENOENT')) return;
    throw error;
  }
  if ((await readText(moved)) !== holder) await fs.link(moved, path).catch(() => {});
  await fs.rm(moved, { force: true });
}

/**
 * Returns "pid start boot", or only "pid" if the system offers no more. Undefined if the process
 * does not exist or is a zombie.
 */
async function identify(pid: number): Promise<string | undefined> {
  try {
    process.kill(pid, 0);
  } catch (error) {
    if (!isErrno(error, 'EPERM')) return undefined;
  }
  const stat = await readText(`/proc/${String(pid)}/stat`);
  const boot = await readText('/proc/sys/kernel/random/boot_id');
  // The fields are counted from field 3, after the command name, which may contain blanks and
  // parentheses.
  const fields = stat?.slice(stat.lastIndexOf(')') + 2).split(' ');
  const [state = ''] = fields ?? [];
  if (state === 'Z' || state === 'X') return undefined;
  const start = fields?.[19];
  return start === undefined || boot === undefined ? String(pid) : `${String(pid)} ${start} ${boot.trim()}`;
}

async function readText(path: string): Promise<string | undefined> {
  try {
    return await fs.readFile(path, 'utf8');
  } catch (error) {
    // ESRCH: the process has just ended.
    if (isErrno(error, 'ENOENT') || isErrno(error, 'EACCES') || isErrno(error, 'ESRCH')) return undefined;
    throw error;
  }
}

function isErrno(error: unknown, code: string): boolean {
  return error instanceof Error && 'code' in error && error.code === code;
}
