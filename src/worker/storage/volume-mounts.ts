/**
 * Volumes that mount a file system, such as NFS. The first task mounts it and the last unmounts it,
 * also across agent restarts. Mount points are under /run, where no recursive delete can reach
 * their data.
 */
import { createHash } from 'node:crypto';
import { rm, rmdir, writeFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { join } from 'node:path';
import { makeFolder } from '../../lib/atomic-file.ts';
import type { Clock } from '../../lib/clock.ts';
import { ClusterError, isKind, messageOf } from '../../lib/errors.ts';
import { SerialQueue, SerialQueues } from '../../lib/serial-queue.ts';
import {
  describeFileSystem,
  findServer,
  getServerPort,
  hidePasswords,
  type VolumeFileSystem,
  withAddress,
} from '../../model/values/volume-options.ts';
import { embed } from '../system/embedded.ts';
import { isMissing, namesIn } from '../system/files.ts';
import type { FilePrograms } from './file-programs.ts';
import { listMountsIn, mountTable } from './mount-table.ts';

const bindSubpath = embed('src/worker/storage/embedded/bind-subpath.sh');

/** Limits how long an unreachable server delays the node's other tasks. */
const serverLimitMs = 3_000;

export interface VolumeMountsOptions {
  /**
   * The directory of the mount points. It is on tmpfs, so that a reboot clears it together with the
   * mounts.
   */
  readonly directory: string;
  readonly programs: FilePrograms;
  readonly clock: Clock;
}

export class VolumeMounts {
  readonly #options: VolumeMountsOptions;
  /** One queue per mount, so that an unresponsive server delays only its own volume. */
  readonly #queues = new SerialQueues<string>();
  /**
   * Serialises the records of which task uses which mount. They are on tmpfs, so they never block.
   */
  readonly #notes = new SerialQueue();
  /** Serialises the releases of each task, because both its end and its removal release it. */
  readonly #releases = new SerialQueues<string>();

  constructor(options: VolumeMountsOptions) {
    this.#options = options;
  }

  /** Mounts the file system for the task and returns the mount point. Idempotent. */
  use(taskId: string, name: string, fileSystem: VolumeFileSystem): Promise<string> {
    // Other options make another mount, and tasks that use the old one keep it.
    const digest = createHash('sha256').update(describeFileSystem(fileSystem)).digest('hex').slice(0, 12);
    return this.#use(taskId, `${name.slice(0, 200)}-${digest}`, (path) => this.#mount(path, fileSystem));
  }

  /**
   * Bind-mounts `subpath` of `root`. The script opens it before checking its real path, so a
   * container cannot escape the volume by swapping a symlink.
   */
  useSubpath(taskId: string, at: number, { root, subpath }: { readonly root: string; readonly subpath: string }) {
    return this.#use(taskId, `${taskId}-${at}`, async (path) => {
      try {
        await this.#options.programs.run('sh', ['-c', bindSubpath, 'sh', root, subpath, path]);
      } catch (error) {
        if (!isKind(error, 'internal')) throw error;
        const why =
          error.message === 'outside' ? 'path concatenation escapes the base directory' : 'no such file or directory';
        throw new ClusterError('failed_precondition', `cannot access path ${subpath} in the volume: ${why}`);
      }
    });
  }

  /** Unmounts those of the task's mounts that no other task uses. */
  release(taskId: string): Promise<void> {
    return this.#releases.run(taskId, () => this.#release(taskId));
  }

  async #release(taskId: string): Promise<void> {
    const own = this.#usesOf(taskId);
    // The read is queued, because even a look into the tmpfs keeps it busy, and would fail its
    // unmount.
    const keys = await this.#notes.run(() => namesIn(own));
    if (keys.length === 0) return;
    // Unmount subpaths before the volumes that contain them.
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
      // Record the use before mounting, so that a crash in between cannot leak the mount.
      await this.#notes.run(() => this.#note(taskId, key));
      // Even `mkdir` must not touch a mounted path: it calls `stat`, which waits for the server.
      if (await isMounted(path)) return;
      await makeFolder(path, 0o700);
      await mount(path);
    });
    return path;
  }

  /**
   * Records the use. Mount points live on their own tmpfs, so a containerd in another mount
   * namespace fails instead of binding an empty directory.
   */
  async #note(taskId: string, key: string): Promise<void> {
    const { directory, programs } = this.#options;
    await makeFolder(directory, 0o700);
    if (!(await isMounted(directory))) {
      await programs.run('mount', ['-t', 'tmpfs', '-o', 'mode=0700,nosuid,nodev,noexec', 'tmpfs', directory]);
    }
    await makeFolder(this.#usesOf(taskId));
    await writeFile(join(this.#usesOf(taskId), key), '');
  }

  /** Removes the task's record, and the tmpfs after the last task. */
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
    // Options may contain a password, so pass them in a file: arguments are world-readable.
    const table = `${path}.fstab`;
    const { device, type, options } = fileSystem;
    const line = [device, path, type, options || 'defaults', '0', '0'].map(quoteWord).join(' ');
    await writeFile(table, `${line}\n`, { mode: 0o600 });
    try {
      // `-i` skips the mount helpers, which hosts may lack. Docker does not use them either.
      await this.#options.programs.run('mount', ['-i', '-T', table, path]);
    } catch (error) {
      throw explainMountFailure(fileSystem, error);
    } finally {
      await rm(table, { force: true });
    }
  }

  /** Resolves the server's address and checks that it is reachable. */
  async #withServer(fileSystem: VolumeFileSystem): Promise<VolumeFileSystem> {
    const server = findServer(fileSystem);
    if (server === undefined) return fileSystem;
    const { programs, clock } = this.#options;
    const found = await programs.run('getent', ['ahosts', server]).catch((cause: unknown) => {
      const text = `no address for ${server}: this node's own DNS is asked, which does not know the names of services`;
      throw explainMountFailure(fileSystem, new ClusterError('unavailable', text, { cause }));
    });
    const address = found.split(/\s/, 1)[0] ?? server;
    if (!/proto=udp/.test(fileSystem.options) && !(await isListening(address, getServerPort(fileSystem), clock))) {
      throw explainMountFailure(fileSystem, new ClusterError('unavailable', `${server} does not answer`));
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
    // Never recursive, so that it fails if the path is still mounted.
    await rmdir(path).catch((error: unknown) => {
      if (!isMissing(error)) throw error;
      return rm(path, { force: true }); // the mount point of a file
    });
  }
}

/**
 * Whether a server can be reached. A refused connection counts as reached, because not every server
 * listens on the usual port.
 */
function isListening(host: string, port: number, clock: Clock): Promise<boolean> {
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

/** Turns a failed mount into an error with Docker's message, plus advice. */
function explainMountFailure(fileSystem: VolumeFileSystem, error: unknown): ClusterError {
  const [first = ''] = messageOf(error).split('\n');
  const why = hidePasswords(first.replace(/^mount: \S+: /, '')).replace(/\.$/, '');
  const text = `failed to mount local volume (${describeFileSystem(fileSystem)}): ${why}${adviseOnMount(fileSystem, why)}`;
  const mayPass = isKind(error, 'unavailable') || isKind(error, 'deadline') || isKind(error, 'exhausted');
  const isAway = /refused|timed out|unreachable|no route/i.test(why);
  return new ClusterError(mayPass || isAway ? 'unavailable' : 'failed_precondition', text, { cause: error });
}

function adviseOnMount({ type, options }: VolumeFileSystem, why: string): string {
  const isNfs = type.startsWith('nfs');
  if (/unknown filesystem type/.test(why)) return `: the kernel of this node lacks it (try: modprobe ${type})`;
  if (/refused|not supported/i.test(why) && isNfs && !/vers=/.test(options)) {
    return ': a server that speaks version 4 alone needs nfsvers=4 in o';
  }
  if (/permission denied|access denied/i.test(why) && isNfs) return ': does the server export it to this node?';
  if (/does not exist/.test(why) && isNfs) return ': does the server export this path?';
  return /bad option/.test(why) ? ': the log of the kernel (dmesg) names the option' : '';
}

/** Escapes a field of fstab(5). */
function quoteWord(text: string): string {
  return text.replace(/[\s\\#]/g, (character) => `\\${character.charCodeAt(0).toString(8).padStart(3, '0')}`);
}

async function isMounted(path: string): Promise<boolean> {
  return listMountsIn(path, await mountTable()).includes(path);
}
