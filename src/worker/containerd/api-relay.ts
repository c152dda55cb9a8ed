/**
 * The API socket as containers get it. A bind mount holds on to one file, and each daemon makes a
 * new one. So a container that mounts the daemon's socket gets that of a relay instead: a small
 * process that outlives daemons, and passes each connection on to the current one. It runs only
 * while a task of this node has that mount.
 */
import { readlink, realpath, rename, rm, symlink } from 'node:fs/promises';
import { connect } from 'node:net';
import { basename, dirname, join, resolve } from 'node:path';
import { makeFolder } from '../../lib/atomic-file.ts';
import { ClusterError } from '../../lib/errors.ts';
import { SerialQueue } from '../../lib/serial-queue.ts';
import { defaultSocket } from '../../model/api-socket.ts';
import { embed } from '../system/embedded.ts';
import { namesIn, removeTree, touch } from '../system/files.ts';
import { runUnqueued } from '../system/run.ts';

const linksMax = 8;

const program = embed('src/worker/containerd/embedded/api-relay.cjs');

/** Prints why the relay does not listen. Arguments: its folder, then its command. */
const script = 'cd "$1" && shift && echo "$(setsid env -i "$@" 3>&1 </dev/null >/dev/null 2>&1 &)"';

export class ApiRelay {
  readonly #folder: string;
  readonly #apiSocket: string;
  readonly #queue = new SerialQueue();

  /** `folder` has the relay's socket, and a file for each task that mounts it. */
  constructor(folder: string, apiSocket: string) {
    this.#folder = folder;
    this.#apiSocket = apiSocket;
  }

  /** Points the relay of an earlier daemon to this one, whose socket may have another path. */
  adopt(): Promise<void> {
    return this.#queue.run(async () => {
      if ((await namesIn(this.#folder)).length > 0) await this.#link();
    });
  }

  /**
   * Returns the relay's socket, which a task mounts instead of `source`, and starts the relay if
   * needed. Returns undefined if `source` is not the API socket.
   */
  async openFor(taskId: string, source: string): Promise<string | undefined> {
    if (!(await this.#isApiSocket(source))) return undefined;
    const socket = join(this.#folder, 'sock');
    await this.#queue.run(async () => {
      await makeFolder(join(this.#folder, 'tasks'), 0o700);
      await touch(join(this.#folder, 'tasks', taskId));
      await this.#link();
      if (!(await answers(socket))) await this.#start(socket);
    });
    return socket;
  }

  async #isApiSocket(source: string): Promise<boolean> {
    // A spec has one path for all nodes, so the default one also stands for another `--socket`.
    if (source === defaultSocket) return true;
    // Other paths are not resolved, because a file server that does not answer would block that.
    if (!source.endsWith('.sock') && basename(source) !== basename(this.#apiSocket)) return false;
    const [wanted, api] = await Promise.all([destination(source), destination(this.#apiSocket)]);
    return wanted === api;
  }

  /** Notes that a task no longer mounts the socket. The relay ends with its last task. */
  release(taskId: string): Promise<void> {
    return this.#queue.run(async () => {
      const tasks = await namesIn(join(this.#folder, 'tasks'));
      if (!tasks.includes(taskId)) return;
      await removeTree(tasks.length === 1 ? this.#folder : join(this.#folder, 'tasks', taskId));
    });
  }

  /**
   * Points the relay's link to this daemon's socket. Writes only if the path is new, so that a
   * daemon can start on a full disk.
   */
  async #link(): Promise<void> {
    if ((await readlink(join(this.#folder, 'daemon')).catch(() => '')) === this.#apiSocket) return;
    const draft = join(this.#folder, 'daemon.new');
    await rm(draft, { force: true });
    await symlink(this.#apiSocket, draft);
    await rename(draft, join(this.#folder, 'daemon'));
  }

  async #start(socket: string): Promise<void> {
    await rm(socket, { force: true });
    // The last word only shows in `ps` what this process is for.
    const command = [process.execPath, '--max-semi-space-size=1', '-e', program, socket];
    const reason = await runUnqueued('sh', ['-c', script, 'sh', this.#folder, ...command]);
    if (await answers(socket)) return;
    throw new ClusterError('unavailable', `the relay of the API socket does not start: ${reason.trim() || 'it ended'}`);
  }
}

/**
 * Resolves links like `realpath`, but the file may be missing: after a boot, tasks start before the
 * API does.
 */
async function destination(path: string): Promise<string> {
  let current = path;
  for (let links = 0; links < linksMax; links++) {
    const folder = await realpath(dirname(current)).catch(() => dirname(current));
    current = join(folder, basename(current));
    const target = await readlink(current).catch(() => undefined);
    if (target === undefined) break;
    current = resolve(folder, target);
  }
  return current;
}

function answers(path: string): Promise<boolean> {
  return new Promise((done) => {
    const socket = connect(path, () => {
      socket.destroy();
      done(true);
    });
    socket.once('error', () => done(false));
  });
}
