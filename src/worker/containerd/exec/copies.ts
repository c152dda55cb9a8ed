/** `cp` with the daemon's rights. Each copy is made by a process whose root is the container's. */
import { once } from 'node:events';
import { open, stat } from 'node:fs/promises';
import { createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { abortable } from '../../../lib/abortable.ts';
import { makeFolder } from '../../../lib/atomic-file.ts';
import { ClusterError, type ErrorKind, messageOf } from '../../../lib/errors.ts';
import { newId } from '../../../lib/ids.ts';
import { Semaphore } from '../../../lib/semaphore.ts';
import type { CopyRequest, PathStat } from '../../../model/messages/node-stream.ts';
import type { Copy } from '../../executor/port.ts';
import { removeTree } from '../../system/files.ts';
import { start } from '../../system/run.ts';
import type { ExecutorContext } from '../context.ts';
import { ContainersService } from '../gen/containerd/containers.ts';
import { processesIn } from '../host/cgroups.ts';
import { readRuntimeName } from '../host/runtimes.ts';
import { type CopyJob, copyCommand } from './copy-root.ts';

/** The most copies at a time, since each costs a Node.js process. Others wait their turn. */
const copiesMax = 8;
/** A process whose client has left gets this long to remove an unfinished file. */
const cleanUpMs = 5_000;
/** The runtimes whose containers have their files in the host's kernel, unlike gVisor or Kata. */
const plainRuntimes = ['runc', 'crun', 'nvidia-container-runtime'];

interface OciSpec {
  readonly process: { readonly user: { readonly uid: number; readonly gid: number } };
  readonly root: { readonly readonly?: boolean };
  readonly mounts: readonly { readonly destination: string }[];
}

export class Copies {
  readonly #context: ExecutorContext;
  readonly #directory: string;
  readonly #turns = new Semaphore(copiesMax);
  #started = 0;

  /** Sockets are made in `directory`. */
  constructor(context: ExecutorContext, directory: string) {
    this.#context = context;
    this.#directory = directory;
  }

  /** Starts a copy once it has its turn: see `Executor.copies`. */
  start(request: CopyRequest, signal: AbortSignal): Promise<Copy> {
    const begun = Promise.withResolvers<Copy>();
    this.#turns.run(() => this.#run(request, signal, begun.resolve), signal).catch(begun.reject);
    return begun.promise;
  }

  async #run(request: CopyRequest, signal: AbortSignal, onBegun: (copy: Copy) => void): Promise<void> {
    const job = await this.#jobOf(request);
    await makeFolder(this.#directory, 0o700);
    await removeTree(job.socket);
    const namespace = await this.#openNamespace(request.taskId);
    const connected = Promise.withResolvers<Socket>();
    const server = createServer({ allowHalfOpen: true }, (socket) => {
      connected.resolve(socket.on('error', () => {})); // the exit of the process says what failed
    });
    const hangUp = () => void connected.promise.then((socket) => socket.destroy());
    try {
      await once(server.listen(job.socket), 'listening');
      const command = copyCommand(`/proc/${process.pid}/fd/${namespace.fd}`, job);
      if (command === undefined) throw cannotEnter(`its architecture is ${process.arch}`);
      signal.throwIfAborted();
      signal.addEventListener('abort', hangUp);
      const running = start('env', command, (line) => {
        void connected.promise.then((socket) => onBegun(copyOf(JSON.parse(line) as PathStat, socket, ended)));
      });
      const ended = running.ended.catch((error: unknown) => Promise.reject(failureOf(error)));
      await abortable(ended, signal).catch(() => ended.finally(this.#context.clock.timer(cleanUpMs, running.kill)));
      // A quick process ends before its connection is accepted.
      await connected.promise;
    } finally {
      server.close();
      await namespace.close();
    }
  }

  async #jobOf(request: CopyRequest): Promise<CopyJob> {
    const { containerd, random } = this.#context;
    const { container } = await containerd.call(ContainersService.get, { id: request.taskId });
    if (container?.spec === undefined) throw new ClusterError('not_found', `container ${request.taskId} has no spec`);
    const runtime = readRuntimeName(container);
    if (!plainRuntimes.includes(runtime)) throw cannotEnter(`the container's runtime is ${runtime}`);
    const spec = JSON.parse(Buffer.from(container.spec.value).toString()) as OciSpec;
    const { uid, gid } = spec.process.user;
    return {
      ...request,
      socket: join(this.#directory, `${this.#started++}`),
      ...(request.givesToUser === true && uid + gid > 0 && { owner: { uid, gid } }),
      draftName: `.tscluster-cp-${newId(random)}`,
      hasReadOnlyRoot: spec.root.readonly === true,
      mounts: spec.mounts.map(({ destination }) => destination),
    };
  }

  /**
   * Opens the mount namespace of the container's main process. Another process will not do, because
   * a command that is just starting still has the host's namespace.
   */
  async #openNamespace(taskId: string) {
    const { runtime, cgroupParent } = this.#context;
    const { pid = 0 } = (await runtime.process(taskId)) ?? {};
    const namespace = await open(`/proc/${pid}/ns/mnt`).catch(() => undefined);
    // The pid is checked after the namespace is open, because another process may have got the pid.
    if (namespace !== undefined && processesIn(`${cgroupParent}/${taskId}`).includes(pid)) {
      const [its, own] = await Promise.all([namespace.stat(), stat('/proc/self/ns/mnt')]);
      if (its.ino !== own.ino) return namespace;
    }
    await namespace?.close();
    throw cannotEnter('it sees no process of the container');
  }
}

function copyOf(stat: PathStat, socket: Socket, ended: Promise<void>): Copy {
  async function* output(): AsyncGenerator<Uint8Array> {
    try {
      yield* socket;
    } catch {
      // A process that fails leaves the rest of its input unread, which resets the connection.
    }
    await ended;
  }
  return {
    stat,
    output: output(),
    write: (bytes) => new Promise((resolve) => socket.write(bytes, () => resolve())),
    end: () => socket.end(),
  };
}

/**
 * Turns the failure of a copy process into an error. The process reports JSON, so any other text
 * comes from before its start, or from its death.
 */
function failureOf(error: unknown): ClusterError {
  const [report] = /^\{"kind":.*\}$/m.exec(messageOf(error)) ?? [];
  if (report === undefined) return cannotEnter(messageOf(error));
  const { kind, message } = JSON.parse(report) as { readonly kind: ErrorKind; readonly message: string };
  return new ClusterError(kind, message);
}

function cannotEnter(why: string): ClusterError {
  return new ClusterError('unimplemented', `the node cannot copy the files itself: ${why}`);
}
