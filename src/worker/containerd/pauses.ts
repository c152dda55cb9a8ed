/**
 * Pauses containers while their volume is exported. It uses the kernel's freezer itself: after
 * containerd's `Pause` amid health probes, a shim may answer no call, and so resume nothing.
 */
import { abortable } from '../../lib/abortable.ts';
import { type Clock, sleep } from '../../lib/clock.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { SerialQueues } from '../../lib/serial-queue.ts';
import { Signal } from '../../lib/signal.ts';
import { Status } from './gen/containerd/task.ts';
import type { PauseGuard } from './pause-guard.ts';
import type { Runtime } from './runtime.ts';
import type { TaskStates } from './task-state.ts';

interface Context {
  readonly runtime: Runtime;
  readonly states: TaskStates;
  readonly clock: Clock;
  readonly log: Log;
  /** See `setFrozen`. */
  readonly freeze: (taskId: string, isFrozen: boolean) => boolean;
  readonly startGuard: () => PauseGuard;
}

const freezing = { tries: 600, everyMs: 50, triesPerThaw: 20 };

export class Pauses {
  readonly #context: Context;
  /** The tasks of each export, keyed by the controller that makes the export fail. */
  readonly #requests = new Map<AbortController, readonly string[]>();
  readonly #released = new Signal();
  /** The ids of the tasks that may be paused now. */
  readonly #paused = new Set<string>();
  readonly #stopping = new Set<string>();
  readonly #counts = new Map<string, number>();
  readonly #queues = new SerialQueues<string>();
  readonly #recovered: Promise<void>;
  /** One guard serves all exports, from the first freeze until none is under way. */
  #guard: PauseGuard | undefined;

  constructor(context: Context) {
    this.#context = context;
    this.#recovered = this.#recover().catch((error: unknown) =>
      context.log.warn('looking for paused containers', { reason: messageOf(error) }),
    );
  }

  /** Keeps the tasks paused during `work`. If one of them has to run, `failure` aborts first. */
  async during(taskIds: readonly string[], failure: AbortController, work: () => Promise<void>): Promise<void> {
    this.#requests.set(failure, taskIds);
    try {
      for (const id of taskIds) await this.#queues.run(id, () => this.#pause(id, failure.signal));
      await work();
    } finally {
      this.#requests.delete(failure);
      this.#released.notify();
      for (const id of taskIds) if (!this.#mustStayPaused(id)) this.#resume(id);
      if (this.#requests.size === 0) this.#endGuard();
    }
  }

  /** Starts a prepared container once no export needs it paused. */
  async start(id: string, signal: AbortSignal, start: () => Promise<void>): Promise<void> {
    while (this.#mustStayPaused(id)) await abortable(this.#released.next(), signal);
    this.#stopping.delete(id); // a halted task starts again
    await this.#queues.run(id, start);
  }

  /**
   * Resumes a task that is about to stop, because a paused process takes no signal. A stop may be
   * urgent, so the export fails instead of delaying it.
   */
  async beforeStop(id: string): Promise<void> {
    await this.#recovered;
    this.#stopping.add(id);
    if (!this.#paused.has(id)) return;
    for (const [failure, ids] of this.#requests) if (ids.includes(id)) failure.abort(stops(id));
    this.#resume(id);
  }

  /**
   * Runs a health probe.
   * Errors: `unavailable` if the task was paused during the probe, which then says nothing about
   * health.
   */
  async probe<T>(id: string, probe: () => Promise<T>): Promise<T> {
    const count = this.#counts.get(id);
    const check = () => {
      if (this.#paused.has(id) || this.#counts.get(id) !== count) throw new ClusterError('unavailable', 'it is paused');
    };
    check();
    return probe().finally(check);
  }

  /** Forgets a task whose container is gone. */
  forget(id: string): void {
    this.#stopping.delete(id);
    this.#counts.delete(id);
  }

  async close(): Promise<void> {
    await Promise.allSettled([...this.#paused].map((id) => this.beforeStop(id)));
  }

  /**
   * Resumes all containers that no export needs paused, because an earlier daemon may have been
   * killed together with its guard.
   */
  async #recover(): Promise<void> {
    for (const id of await this.#context.states.list()) if (!this.#mustStayPaused(id)) this.#resume(id);
  }

  #mustStayPaused(id: string): boolean {
    return [...this.#requests.values()].some((ids) => ids.includes(id));
  }

  /** Starts the guard, and fails every export if it ends early: it may then have resumed tasks. */
  #startGuard(): PauseGuard {
    const guard = this.#context.startGuard();
    const fail = (reason: string): void => {
      if (this.#guard !== guard) return;
      this.#guard = undefined;
      const text = `the process that guards the pause has ended (${reason}): try again`;
      for (const failure of this.#requests.keys()) failure.abort(new ClusterError('conflict', text));
    };
    void guard.ended.then(() => 'its input was closed', messageOf).then(fail);
    return guard;
  }

  #endGuard(): void {
    this.#guard?.end();
    this.#guard = undefined;
  }

  async #pause(id: string, failed: AbortSignal): Promise<void> {
    const { runtime, freeze, clock } = this.#context;
    const wasPaused = this.#paused.has(id);
    const status = wasPaused ? Status.PAUSED : ((await runtime.process(id))?.status ?? Status.STOPPED);
    if (status === Status.STOPPED || status === Status.CREATED) return;
    this.#guard ??= this.#startGuard();
    await abortable(this.#guard.ready, failed);
    this.#paused.add(id);
    this.#counts.set(id, (this.#counts.get(id) ?? 0) + 1);
    for (let tries = 1; tries <= freezing.tries; tries++) {
      // A task that is stopping is not paused, because the pause would use up its grace period.
      if (this.#stopping.has(id)) throw stops(id);
      failed.throwIfAborted();
      if (freeze(id, true)) return;
      // With cgroups v1, a process that is just starting can block the freeze until a thaw.
      if (!wasPaused && tries % freezing.triesPerThaw === 0) freeze(id, false);
      await sleep(clock, freezing.everyMs);
    }
    throw new ClusterError('failed_precondition', `task ${id} cannot be paused: try again, stop it, or use --live`);
  }

  #resume(id: string): void {
    this.#paused.delete(id);
    try {
      this.#context.freeze(id, false);
    } catch (error) {
      this.#context.log.warn('resuming a container', { task: id, reason: messageOf(error) });
    }
  }
}

function stops(id: string): ClusterError {
  return new ClusterError('conflict', `task ${id}, which uses the volume, is stopping: try again`);
}
