/**
 * Volumes that are a file system of their own, NFS for one. The first task that uses one mounts it,
 * and it goes with the last: a restart of the agent changes neither. They are under /run, where
 * nothing deletes trees: what is mounted there is not ours to remove.
 */
import { createHash } from 'node:crypto';
import { mkdir, readdir, rm, rmdir, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import type { Clock } from '../../lib/clock.ts';
import { ClusterError, isKind, messageOf } from '../../lib/errors.ts';
import { SerialQueue, SerialQueues } from '../../lib/serial-queue.ts';
import {
  describeFileSystem,
  serverOf,
  serverPort,
  type VolumeFileSystem,
  withAddress,
  withoutPasswords,
} from '../../model/volume-options.ts';
import type { FilePrograms } from './file-programs.ts';
import { isMissing } from './files.ts';
import { mountsIn, mountTable } from './mount-table.ts';

/** A server that is away costs the other tasks of the node no more than this. */
const serverLimitMs = 3_000;

export interface VolumeMountsOptions {
  /** On memory: it is as empty after a restart of the host as the kernel's table of mounts. */
  readonly directory: string;
  readonly programs: FilePrograms;
  readonly clock: Clock;
}

export class VolumeMounts {
  readonly #options: VolumeMountsOptions;
  /** A server that does not answer delays its own volume alone. */
  readonly #queues = new SerialQueues<string>();
  /**
   * Serialises the records of which task uses which mount. They are on tmpfs, so they never block.
   */
  readonly #notes = new SerialQueue();

  constructor(options: VolumeMountsOptions) {
    this.#options = options;
  }

  /** Where the file system is, for as long as the task uses it. Repeating it changes nothing. */
  use(taskId: string, name: string, fileSystem: VolumeFileSystem): Promise<string> {
    // Other options make another mount, and tasks that use the old one keep it.
    const digest = createHash('sha256').update(describeFileSystem(fileSystem)).digest('hex').slice(0, 12);
    return this.#use(taskId, `${name.slice(0, 200)}-${digest}`, (path) => this.#mount(path, fileSystem));
  }

  /**
   * The folder `subpath` of what is at `root`. A container that changes the volume meanwhile cannot
   * lead out of it: the program is in the folder when it looks where that is.
   */
  useFolder(taskId: string, at: number, { root, subpath }: { readonly root: string; readonly subpath: string }) {
    const script = [
      'cd -P -- "$1" && root=$(pwd -P) && cd -P -- "./$2" || exit',
      'case "$(pwd -P)/" in "$root"/*) exec mount -c --bind . "$3";; esac',
      'echo outside >&2; exit 1',
    ].join('; ');
    return this.#use(taskId, `${taskId}-${at}`, async (path) => {
      try {
        await this.#options.programs.run('sh', ['-c', script, 'sh', root, subpath, path]);
      } catch (error) {
        if (!isKind(error, 'internal')) throw error;
        const why = error.message === 'outside' ? 'path concatenation escapes the base directory' : 'no such directory';
        throw new ClusterError('failed_precondition', `cannot access path ${subpath} in the volume: ${why}`);
      }
    });
  }

  /** Unmounts what no other task uses. */
  async release(taskId: string): Promise<void> {
    const own = this.#usesOf(taskId);
    const keys = await namesIn(own);
    if (keys.length === 0) return;
    // Folders first: they are in the others.
    for (const key of keys.toSorted((a, b) => Number(b.startsWith(taskId)) - Number(a.startsWith(taskId)))) {
      await this.#queues.run(key, async () => {
        if (!(await this.#isUsed(key, taskId))) await this.#unmount(join(this.#options.directory, 'mounts', key));
        await rm(join(own, key), { force: true });
      });
    }
    await this.#notes.run(() => this.#forget(own));
  }

  #usesOf(taskId: string): string {
    return join(this.#options.directory, 'tasks', taskId);
  }

  async #use(taskId: string, key: string, mount: (path: string) => Promise<void>): Promise<string> {
    const path = join(this.#options.directory, 'mounts', key);
    await this.#queues.run(key, async () => {
      // Noted first: an agent that is killed in between finds it when the task goes.
      await this.#notes.run(() => this.#note(taskId, key));
      // Even `mkdir` must not touch a mounted path: it calls `stat`, which waits for the server.
      if (await isMounted(path)) return;
      await mkdir(path, { recursive: true, mode: 0o700 });
      await mount(path);
    });
    return path;
  }

  /**
   * On a file system of its own, the mount points are missing wherever the mounts are: a containerd
   * in another mount namespace fails instead of using an empty folder.
   */
  async #note(taskId: string, key: string): Promise<void> {
    const { directory, programs } = this.#options;
    await mkdir(directory, { recursive: true, mode: 0o700 });
    if (!(await isMounted(directory))) {
      await programs.run('mount', ['-t', 'tmpfs', '-o', 'mode=0700,nosuid,nodev,noexec', 'tmpfs', directory]);
    }
    await mkdir(this.#usesOf(taskId), { recursive: true });
    await writeFile(join(this.#usesOf(taskId), key), '');
  }

  /** The last task takes the directory with it. */
  async #forget(uses: string): Promise<void> {
    const { directory, programs } = this.#options;
    await rmdir(uses);
    if ((await namesIn(join(directory, 'tasks'))).length > 0) return;
    await programs.run('umount', ['-i', '-c', '--', directory]);
    await rmdir(directory);
  }

  async #isUsed(key: string, exceptBy: string): Promise<boolean> {
    for (const taskId of await namesIn(join(this.#options.directory, 'tasks')))
      if (taskId !== exceptBy && (await namesIn(this.#usesOf(taskId))).includes(key)) return true;
    return false;
  }

  async #mount(path: string, given: VolumeFileSystem): Promise<void> {
    const fileSystem = await this.#withServer(given);
    // Not as arguments, which everybody on the host can read: there may be a password.
    const table = `${path}.fstab`;
    const { device, type, options } = fileSystem;
    const line = [device, path, type, options || 'defaults', '0', '0'].map(asWord).join(' ');
    await writeFile(table, `${line}\n`, { mode: 0o600 });
    try {
      // Without the helpers in /sbin, which hosts may lack: the kernel does it, as for Docker.
      await this.#options.programs.run('mount', ['-i', '-T', table, path]);
    } catch (error) {
      throw mountFailure(fileSystem, error);
    } finally {
      await rm(table, { force: true });
    }
  }

  /** With its address, and only if it answers. */
  async #withServer(fileSystem: VolumeFileSystem): Promise<VolumeFileSystem> {
    const server = serverOf(fileSystem);
    if (server === undefined) return fileSystem;
    const { programs, clock } = this.#options;
    const found = await programs.run('getent', ['ahosts', server]).catch((cause: unknown) => {
      const text = `no address for ${server}: this node's own DNS is asked, which does not know the names of services`;
      throw mountFailure(fileSystem, new ClusterError('unavailable', text, { cause }));
    });
    const address = found.split(/\s/, 1)[0] ?? server;
    if (!/proto=udp/.test(fileSystem.options) && !(await answers(address, serverPort(fileSystem), clock))) {
      throw mountFailure(fileSystem, new ClusterError('unavailable', `${server} does not answer`));
    }
    return withAddress(fileSystem, address);
  }

  async #unmount(path: string): Promise<void> {
    const { programs } = this.#options;
    if (await isMounted(path)) {
      await programs
        .run('umount', ['-i', '-c', '--', path])
        .catch(() => programs.run('umount', ['-i', '-c', '-l', '--', path]));
    }
    // Never recursive: where it is still mounted, this fails.
    await rmdir(path).catch((error: unknown) => {
      if (!isMissing(error)) throw error;
    });
  }
}

/** A refusal is an answer, too: not every server listens on the usual port. */
function answers(host: string, port: number, clock: Clock): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host, port });
    const settle = (answer: boolean) => {
      cancel();
      socket.destroy();
      resolve(answer);
    };
    const cancel = clock.timer(serverLimitMs, () => settle(false));
    socket.once('connect', () => settle(true));
    socket.once('error', (error: NodeJS.ErrnoException) => settle(error.code === 'ECONNREFUSED'));
  });
}

/** In Docker's words, with what to do about it. */
function mountFailure(fileSystem: VolumeFileSystem, error: unknown): ClusterError {
  const [first = ''] = messageOf(error).split('\n');
  const why = withoutPasswords(first.replace(/^mount: \S+: /, '')).replace(/\.$/, '');
  const text = `failed to mount local volume (${describeFileSystem(fileSystem)}): ${why}${adviceFor(fileSystem, why)}`;
  const mayPass = isKind(error, 'unavailable') || isKind(error, 'deadline') || isKind(error, 'exhausted');
  const isAway = /refused|timed out|unreachable|no route/i.test(why);
  return new ClusterError(mayPass || isAway ? 'unavailable' : 'failed_precondition', text, { cause: error });
}

function adviceFor({ type, options }: VolumeFileSystem, why: string): string {
  const isNfs = type.startsWith('nfs');
  if (/unknown filesystem type/.test(why)) return `: the kernel of this node lacks it (try: modprobe ${type})`;
  if (/refused|not supported/i.test(why) && isNfs && !/vers=/.test(options)) {
    return ': a server that speaks version 4 alone needs nfsvers=4 in o';
  }
  if (/permission denied|access denied/i.test(why) && isNfs) return ': does the server export it to this node?';
  if (/does not exist/.test(why) && isNfs) return ': does the server export this path?';
  return /bad option/.test(why) ? ': the log of the kernel (dmesg) names the option' : '';
}

/** A word of fstab(5). */
function asWord(text: string): string {
  return text.replace(/[\s\\#]/g, (character) => `\\${character.charCodeAt(0).toString(8).padStart(3, '0')}`);
}

async function isMounted(path: string): Promise<boolean> {
  return mountsIn(path, await mountTable()).includes(path);
}

async function namesIn(folder: string): Promise<readonly string[]> {
  try {
    return await readdir(folder);
  } catch (error) {
    if (isMissing(error)) return [];
    throw error;
  }
}
