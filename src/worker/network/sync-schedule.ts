/** Schedules syncs: on request, after a failure, and every five minutes. */
import { Backoff } from '../../lib/backoff.ts';
import type { Cancel, Clock } from '../../lib/clock.ts';
import type { SerialQueue } from '../../lib/serial-queue.ts';

export interface SyncScheduleOptions {
  readonly clock: Clock;
  /** Serialises all kernel changes. */
  readonly queue: SerialQueue;
  /**
   * Runs one sync, which compares everything if `full` is set. Returns false if the sync has to be
   * tried again.
   */
  readonly sync: (full: boolean) => Promise<boolean>;
}

/** A periodic comparison catches changes that raise no event. */
const fullSyncEveryMs = 300_000;

export class SyncSchedule {
  readonly #options: SyncScheduleOptions;
  readonly #backoff = new Backoff({ firstMs: 1_000, maxMs: 60_000 });
  #waiting: { full: boolean; readonly done: Promise<void> } | undefined;
  #cancelRetry: Cancel | undefined;
  #cancelPeriod: Cancel | undefined;
  #isStopped = false;

  constructor(options: SyncScheduleOptions) {
    this.#options = options;
  }

  /** Runs a full sync, and then starts the periodic ones. */
  async start(): Promise<void> {
    await this.request(true);
    this.#startPeriod();
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelPeriod?.();
    this.cancelRetry();
  }

  /** Queues a sync. Requests that arrive before it starts are merged into it. */
  request(full: boolean): Promise<void> {
    if (this.#isStopped) return Promise.resolve();
    if (this.#waiting !== undefined) {
      this.#waiting.full ||= full;
      return this.#waiting.done;
    }
    const done = this.#options.queue.run(() => this.#run(full));
    this.#waiting = { full, done };
    return done;
  }

  /** Schedules a full sync, with exponential back-off. */
  retryLater(): void {
    if (this.#isStopped || this.#cancelRetry !== undefined) return;
    this.#cancelRetry = this.#options.clock.timer(this.#backoff.nextMs(), () => {
      this.#cancelRetry = undefined;
      void this.request(true);
    });
  }

  cancelRetry(): void {
    this.#cancelRetry?.();
    this.#cancelRetry = undefined;
  }

  async #run(asked: boolean): Promise<void> {
    const full = this.#waiting?.full ?? asked;
    this.#waiting = undefined;
    if (await this.#options.sync(full)) this.#backoff.reset();
    else this.retryLater();
  }

  #startPeriod(): void {
    if (this.#isStopped) return;
    this.#cancelPeriod = this.#options.clock.timer(fullSyncEveryMs, () => {
      void this.request(true).then(() => this.#startPeriod());
    });
  }
}
