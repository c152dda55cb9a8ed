import { assert } from '../../lib/assert.ts';
import type { Clock } from '../../lib/clock.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { Loop } from '../../lib/loop.ts';
import { Pace } from '../../lib/pace.ts';
import type { ChangeEvent } from '../../model/view.ts';
import { Alarms } from './alarms.ts';
import type { LeaderLoop, Store, Transaction } from './port.ts';

export const retryMs = 500;

/** Items that a step wants to write; undefined: none. */
export type Step<T> = readonly T[] | undefined;

export interface Writer<T> {
  readonly write: (tx: Transaction, item: T) => void;
  /**
   * Requeues an item. If any item of a batch was refused, this is called for all of them, after a
   * delay that avoids an immediate second conflict.
   */
  readonly again?: (item: T) => void;
  /**
   * Called after each batch. `isKnown` is false when the batch has failed: some of its writes may
   * still commit.
   */
  readonly written?: (items: readonly T[], isKnown: boolean) => void;
}

export interface CommitLoopOptions {
  readonly store: Store;
  readonly clock: Clock;
  readonly log: Log;
  readonly name: string;
  /** The log message for a failed run. */
  readonly doing: string;
  /** The delay before a failed or refused write is retried. Default: 500. */
  readonly retryMs?: number;
  /** Marks the objects that a commit affects. Returns whether a run is needed. */
  readonly record: (events: readonly ChangeEvent[]) => boolean;
  /**
   * Marks everything, step by step: at the beginning, and after a failed run, whose marks are lost.
   */
  readonly markAll?: () => Iterable<undefined>;
  /** Processes the marked objects. Must return early once `isStopped`. */
  readonly run: () => Promise<void>;
}

/**
 * The base of the leader's control loops. It watches commits, serialises runs, does a full resync
 * at the start and after a failure, and yields to the event loop during long work. Nothing runs
 * after `stop` resolves. Each loop supplies `record` and `run`.
 */
export class CommitLoop implements LeaderLoop {
  readonly name: string;
  readonly #options: CommitLoopOptions;
  readonly #loop: Loop;
  readonly #alarms: Alarms[] = [];
  #isNew = true;
  #isStopped = false;
  #pace: Pace;
  #isWriting = false;
  /** Callbacks that requeue work when the retry timer fires. */
  #retries: (() => void)[] = [];
  #unsubscribe = () => {};
  #cancelRetry = () => {};
  #wakesAt: number | undefined;
  #cancelWake = () => {};

  constructor(options: CommitLoopOptions) {
    this.name = options.name;
    this.#options = options;
    this.#pace = new Pace(options.clock);
    this.#loop = new Loop(
      options.clock,
      () => this.#run(),
      (error) => this.#failed(error),
    );
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  start(): void {
    const { store, record } = this.#options;
    this.#unsubscribe = store.subscribe(({ events }) => {
      if (record(events)) this.#loop.trigger();
    });
    this.#loop.trigger();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#unsubscribe();
    this.#cancelRetry();
    this.#cancelWake();
    await this.#loop.stop();
    for (const alarms of this.#alarms) alarms.clear();
    assert(!this.#isWriting, `${this.#options.doing}: a batch outlives its loop`);
  }

  trigger(): void {
    this.#loop.trigger();
  }

  /** Schedules a run at this wall time, replacing the previous time. Undefined cancels it. */
  wakeAt(at: number | undefined): void {
    if (at === this.#wakesAt || this.#isStopped) return;
    this.#cancelWake();
    this.#wakesAt = at;
    if (at === undefined) return;
    const { clock } = this.#options;
    this.#cancelWake = clock.timer(Math.max(0, at - clock.now()), () => {
      this.#wakesAt = undefined;
      this.#loop.trigger();
    });
  }

  /** Creates timers that mark their key and start a run. The timers end with the loop. */
  alarms(mark: (key: string) => void): Alarms {
    const alarms = new Alarms(this.#options.clock, (key) => {
      mark(key);
      this.#loop.trigger();
    });
    this.#alarms.push(alarms);
    return alarms;
  }

  /** Requests a full resync. */
  renew(): void {
    this.#isNew = true;
    this.#loop.trigger();
  }

  /**
   * Runs the steps in order. Whenever the turn's budget is spent, it writes the collected items and
   * yields, so the store may change between steps. The items of one step share a batch.
   */
  async work<T>(steps: Iterable<Step<T>>, writer: Writer<T>): Promise<void> {
    let items: T[] = [];
    for (const found of steps) {
      if (this.#isStopped) return;
      for (const item of found ?? []) items.push(item);
      if (!this.#pace.spend()) continue;
      await this.#write(items, writer);
      items = [];
      await this.#pace.pause();
    }
    await this.#write(items, writer);
  }

  /** Charges extra steps to this turn's budget. */
  spend(steps: number): void {
    this.#pace.spend(steps);
  }

  async #write<T>(items: readonly T[], { write, again, written }: Writer<T>): Promise<void> {
    if (items.length === 0 || this.#isStopped) return;
    assert(!this.#isWriting, `${this.#options.doing}: a batch of ${items.length} overlaps another one`);
    this.#isWriting = true;
    let isKnown = false;
    try {
      const { refused } = await this.#options.store.batch(items, write);
      isKnown = true;
      // The store does not say which items it has refused, so all are requeued.
      if (refused > 0 && again !== undefined) this.#retryLater(() => items.forEach((item) => again(item)));
    } finally {
      this.#isWriting = false;
      written?.(items, isKnown);
    }
  }

  async #run(): Promise<void> {
    this.#pace = new Pace(this.#options.clock);
    if (this.#isNew) {
      this.#isNew = false;
      await this.work(this.#options.markAll?.() ?? [], { write: () => {} });
    }
    if (!this.#isStopped) await this.#options.run();
  }

  #failed(error: unknown): void {
    if (this.#isStopped) return;
    const { log, doing } = this.#options;
    // An error that is no `ClusterError` is a bug.
    log[error instanceof ClusterError ? 'warn' : 'error'](doing, { error: messageOf(error) });
    this.#retryLater(() => void (this.#isNew = true));
  }

  #retryLater(mark: () => void): void {
    const { clock, retryMs: delayMs = retryMs } = this.#options;
    this.#retries.push(mark);
    if (this.#retries.length > 1 || this.#isStopped) return;
    this.#cancelRetry = clock.timer(delayMs, () => {
      for (const again of this.#retries.splice(0)) again();
      this.#loop.trigger();
    });
  }
}
