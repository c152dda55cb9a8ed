/** Container operations on containerd. Each is safe to retry after a crash. */

import { availableParallelism } from 'node:os';
import { type Clock, sleep } from '../../lib/clock.ts';
import { ClusterError, isKind, messageOf } from '../../lib/errors.ts';
import { Semaphore } from '../../lib/semaphore.ts';
import type { Containerd } from './client.ts';
import { ContainersService } from './gen/containerd/containers.ts';
import { SnapshotsService } from './gen/containerd/snapshots.ts';
import { type Process, Status } from './gen/containerd/task.ts';
import { TasksService } from './gen/containerd/tasks.ts';
import type { Mount } from './gen/containerd/types.ts';
import { type OciRuntime, runtimeField } from './host/runtimes.ts';
import { throwSnapshotError } from './images/layers.ts';
import { encodeSpec } from './spec/spec.ts';

export interface NewContainer {
  readonly id: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly image: string;
  readonly spec: unknown;
  readonly runtime: OciRuntime;
  readonly snapshotter: string;
  /** The snapshot on which the container's own is based. Empty for an image without layers. */
  readonly parent: string;
  /** Writes into the new snapshot, before anything mounts it. */
  addFiles(mounts: readonly Mount[]): Promise<void>;
  /** The path of a pipe. Empty: the container has no input. */
  readonly stdin: string;
  readonly stdout: string;
  readonly stderr: string;
  readonly terminal: boolean;
}

const specType = 'types.containerd.io/opencontainers/runtime-spec/1/Spec';
const sigkill = 9;
const zeroTimeSeconds = -62_135_596_800;
const shimEndDelaysMs = [10, 30, 100, 300, 1_000, 2_000] as const;

export class Runtime {
  readonly #containerd: Containerd;
  readonly #clock: Clock;
  /**
   * Limits concurrent creations. More shims and runtimes at a time would be no faster, and would
   * starve the daemon.
   */
  readonly #creating = new Semaphore(Math.max(4, 2 * availableParallelism()));
  /** The main processes that containerd has named, until their tasks are deleted. */
  readonly #pids = new Map<string, number>();

  constructor(containerd: Containerd, clock: Clock) {
    this.#containerd = containerd;
    this.#clock = clock;
  }

  /**
   * Creates a container, and returns its pid. It makes the record, the file system and the process,
   * in this order: the record protects the snapshot from garbage collection even before the
   * snapshot exists. Leftovers of an attempt that did not get to the process are replaced.
   */
  async create(wanted: NewContainer): Promise<number> {
    await this.#createRecord(wanted).catch(async (error: unknown) => {
      if (!isKind(error, 'already_exists')) throw error;
      await this.removeRecord(wanted.id, wanted.snapshotter);
      await this.#createRecord(wanted);
    });
    const mounts = await this.#prepare(wanted).catch(throwSnapshotError);
    await wanted.addFiles(mounts);
    const { id, stdin, stdout, terminal } = wanted;
    const io = { stdin, stdout, stderr: terminal ? '' : wanted.stderr, terminal };
    this.#pids.set(id, 0);
    try {
      const created = await this.#creating.run(() =>
        this.#containerd.call(TasksService.create, { containerId: id, rootfs: mounts, ...io }),
      );
      this.#pids.set(id, created.pid);
      return created.pid;
    } catch (error) {
      throw startError(error);
    }
  }

  async start(id: string): Promise<number> {
    try {
      const { pid } = await this.#containerd.call(TasksService.start, { containerId: id, execId: '' });
      return pid;
    } catch (error) {
      throw startError(error);
    }
  }

  /** Returns the process as containerd knows it, or undefined if there is none. */
  async process(id: string): Promise<Process | undefined> {
    try {
      const get = () => this.#containerd.call(TasksService.get, { containerId: id, execId: '' });
      const { process } = await this.#retryOnShimExit(get);
      // containerd gives the pid 0 while the shim does not answer.
      if (process !== undefined && process.pid !== 0) this.#pids.set(id, process.pid);
      return process;
    } catch (error) {
      if (isKind(error, 'not_found')) return undefined;
      throw error;
    }
  }

  /**
   * Returns the pid that {@link create} or {@link process} gave last, or 0 during the creation.
   * That process may have ended.
   */
  recallPid(id: string): number | undefined {
    return this.#pids.get(id);
  }

  /** Resolves with exit status and time; rejects when containerd goes away meanwhile. */
  async wait(id: string, signal: AbortSignal): Promise<{ exitStatus: number; at: number | undefined }> {
    const answer = await this.#containerd.call(
      TasksService.wait,
      { containerId: id, execId: '' },
      { timeoutMs: 0, signal },
    );
    const seconds = answer.exitedAt?.seconds ?? zeroTimeSeconds;
    const at =
      seconds === zeroTimeSeconds ? undefined : seconds * 1000 + Math.floor((answer.exitedAt?.nanos ?? 0) / 1e6);
    return { exitStatus: answer.exitStatus, at };
  }

  /** Signals the main process, or all processes. Succeeds if they are already gone. */
  async kill(id: string, signal: number, all: boolean): Promise<void> {
    const request = { containerId: id, execId: '', signal, all };
    await tolerate(this.#retryOnShimExit(() => this.#containerd.call(TasksService.kill, request)));
  }

  /** Frees the shim. The process must have ended. */
  async deleteTask(id: string): Promise<void> {
    await tolerate(this.#retryOnShimExit(() => this.#containerd.call(TasksService.delete, { containerId: id })));
    this.#pids.delete(id);
  }

  /**
   * Kills the process, and frees the shim. A process that never started is killed too: it holds the
   * pipes of the output, and the shim would wait twelve seconds for their reader to end.
   */
  async discardTask(id: string): Promise<void> {
    const process = await this.process(id);
    if (process !== undefined && process.status !== Status.STOPPED) {
      await this.kill(id, sigkill, true);
      await this.#ended(id);
    }
    // This is needed even without a process: if containerd died while it created one, the shim is
    // still there.
    await this.deleteTask(id);
  }

  /**
   * Removes a container with its snapshot. containerd's task goes first, because without the record
   * a running task could not be reached any more.
   */
  async removeRecord(id: string, snapshotter: string): Promise<void> {
    await this.discardTask(id);
    await tolerate(this.#containerd.call(ContainersService.delete, { id }));
    await tolerate(this.#containerd.call(SnapshotsService.remove, { snapshotter, key: id }));
  }

  async exists(id: string): Promise<boolean> {
    try {
      await this.#containerd.call(ContainersService.get, { id });
      return true;
    } catch (error) {
      if (isKind(error, 'not_found')) return false;
      throw error;
    }
  }

  /** Lists the ids of the containers that carry `label`. */
  async list(label: string): Promise<readonly string[]> {
    const ids: string[] = [];
    const filters = [`labels."${label}"`];
    for await (const { container } of this.#containerd.stream(ContainersService.listStream, { filters })) {
      if (container !== undefined) ids.push(container.id);
    }
    return ids;
  }

  async #ended(id: string): Promise<void> {
    const wait = () => this.#containerd.call(TasksService.wait, { containerId: id, execId: '' }, { timeoutMs: 10_000 });
    await tolerate(this.#retryOnShimExit(wait));
  }

  /**
   * Repeats a call that meets the end of a shim. Deleting a task stops its shim, and a concurrent
   * call then fails first because the connection is closed, and later with `not_found`.
   */
  async #retryOnShimExit<T>(call: () => Promise<T>): Promise<T> {
    for (let attempt = 0; ; attempt++) {
      try {
        return await call();
      } catch (error) {
        const delayMs = shimEndDelaysMs[attempt];
        if (delayMs === undefined || !/ttrpc: closed/.test(messageOf(error))) throw error;
        await sleep(this.#clock, delayMs);
      }
    }
  }

  async #createRecord(wanted: NewContainer): Promise<void> {
    const container = {
      id: wanted.id,
      labels: { ...wanted.labels },
      image: wanted.image,
      runtime: runtimeField(wanted.runtime),
      spec: { typeUrl: specType, value: encodeSpec(wanted.spec) },
      snapshotter: wanted.snapshotter,
      snapshotKey: wanted.id,
    };
    await this.#containerd.call(ContainersService.create, { container });
  }

  async #prepare(wanted: NewContainer): Promise<Mount[]> {
    const { snapshotter, id, parent } = wanted;
    const prepare = () => this.#containerd.call(SnapshotsService.prepare, { snapshotter, key: id, parent, labels: {} });
    try {
      return (await prepare()).mounts;
    } catch (error) {
      if (!isKind(error, 'already_exists')) throw error;
      await tolerate(this.#containerd.call(SnapshotsService.remove, { snapshotter, key: id }));
      return (await prepare()).mounts;
    }
  }
}

async function tolerate(work: Promise<unknown>): Promise<void> {
  try {
    await work;
  } catch (error) {
    if (!isKind(error, 'not_found')) throw error;
  }
}

/**
 * Turns an error of the runtime into one that is not retried, because the same container would fail
 * again.
 */
function startError(error: unknown): unknown {
  if (!(error instanceof ClusterError) || error.kind !== 'internal') return error;
  const text = `starting container failed: ${messageOf(error)}`;
  return new ClusterError('failed_precondition', text, { cause: error });
}
