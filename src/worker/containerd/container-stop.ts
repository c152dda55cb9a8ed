/**
 * The stop of one running container: its signal, the grace period, and then the kill. The signal is
 * sent once, because many programs take a second one as the order to drop their work.
 */
import { uptime } from 'node:os';
import { sleep } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { messageOf } from '../../lib/errors.ts';
import { stopGraceMs } from '../../model/defaults.ts';
import type { AssignedTask } from '../../model/messages/assignment.ts';
import type { Verdict } from '../executor/port.ts';
import type { ExecutorContext } from './context.ts';

const sigkill = 9;

export class ContainerStop {
  readonly #context: ExecutorContext;
  readonly #task: AssignedTask;
  #verdict: Verdict | undefined;
  #signalledAtUptimeMs: number | undefined;
  #running: Promise<void> | undefined;
  #saved: Promise<void> | undefined;

  constructor(context: ExecutorContext, task: AssignedTask) {
    this.#context = context;
    this.#task = task;
  }

  /** Set if the container's health check is the reason for the stop. */
  get verdict(): Verdict | undefined {
    return this.#verdict;
  }

  get hasBegun(): boolean {
    return (this.#verdict ?? this.#running ?? this.#signalledAtUptimeMs) !== undefined;
  }

  /** Reads how far an earlier agent has come with the stop. */
  async load(): Promise<void> {
    const record = await this.#context.states.stop(this.#task.id);
    this.#verdict ??= record?.verdict;
    this.#signalledAtUptimeMs ??= record?.signalledAtUptimeMs;
  }

  /**
   * Records that the container is unhealthy. Returns false instead during a stop, because a program
   * may well fail its check while it finishes its work.
   */
  acceptVerdict(verdict: Verdict): boolean {
    if (this.hasBegun) return false;
    this.#verdict = verdict;
    return true;
  }

  /** Begins the stop or joins it, and resolves with `exit`. */
  run(signal: number, exit: Promise<unknown>): Promise<void> {
    this.#running ??= this.#run(signal, exit).finally(() => {
      this.#running = undefined;
    });
    return this.#running;
  }

  /** Forgets the stop of a container that is gone. After a boot, its task may get another. */
  async forget(): Promise<void> {
    await this.#saved;
    if (this.#signalledAtUptimeMs !== undefined) await this.#context.states.removeStop(this.#task.id);
    this.#signalledAtUptimeMs = undefined;
    this.#verdict = undefined;
  }

  async #run(signal: number, exit: Promise<unknown>): Promise<void> {
    const { runtime, clock } = this.#context;
    const { id, spec } = this.#task;
    const spentMs = this.#signalledAtUptimeMs === undefined ? 0 : readUptimeMs() - this.#signalledAtUptimeMs;
    if (this.#signalledAtUptimeMs === undefined) {
      await runtime.kill(id, signal, false);
      this.#signalledAtUptimeMs = readUptimeMs();
      // The record is saved after the signal, so that a crash repeats the signal and never skips
      // it. It is not awaited, so that no disk delays the kill.
      this.#saved = this.#save(this.#signalledAtUptimeMs);
    }
    const over = new AbortController();
    const graceEnd = sleep(clock, Math.max(0, stopGraceMs(spec) - spentMs), over.signal);
    const isOverdue = await Promise.race([exit.then(() => false), graceEnd.then(() => true)]).finally(() =>
      over.abort(),
    );
    if (isOverdue) await runtime.kill(id, sigkill, true);
    await exit;
  }

  async #save(signalledAtUptimeMs: number): Promise<void> {
    const { states, log } = this.#context;
    try {
      await states.saveStop(this.#task.id, { signalledAtUptimeMs, ...defined({ verdict: this.#verdict }) });
    } catch (error) {
      log.warn('recording a stop signal', { task: this.#task.id, error: messageOf(error) });
    }
  }
}

function readUptimeMs(): number {
  return Math.round(uptime() * 1000);
}
