import { assert } from '../../lib/assert.ts';
import type { Clock } from '../../lib/clock.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { Loop } from '../../lib/loop.ts';
import { Pace } from '../../lib/pace.ts';
import type { ChangeEvent } from '../../model/view.ts';
import type { LeaderLoop, Store, Transaction } from './port.ts';

export const retryMs = 500;

/** Items that a step wants to write; undefined: none. */
export type Step<T> = readonly T[] | undefined;

export interface Writer<T> {
  readonly write: (tx: Transaction, item: T) => void;
  /**
   * Marks an item so that the next run looks at it again. Called for each item of a batch of which
   * some were refused, a little later: another writer was faster, and may be again at once.
   */
  readonly again?: (item: T) => void;
  /**
   * Called after each batch. `isKnown` is false when it failed: some of it may still get into the
   * store.
   */
  readonly written?: (items: readonly T[], isKnown: boolean) => void;
}

export interface CommitLoopOptions {
  readonly store: Store;
  readonly clock: Clock;
  readonly log: Log;
  /** For the log, when a run failed: what it was about to do. */
  readonly doing: string;
  /**
   * It tries again after this when a write failed (no quorum, no answer) or was refused; absent:
   * 500.
   */
  readonly retryMs?: number;
  /** Marks what the changes of one commit concern. True: there is something to do. */
  readonly record: (events: readonly ChangeEvent[]) => boolean;
  /**
   * Marks everything, step by step: at the beginning, and after a failed run, whose marks are lost.
   */
  readonly markAll?: () => Iterable<undefined>;
  /** Works off what is marked; ends early once `isStopped`. */
  readonly run: () => Promise<void>;
}

/**
 * What the leader's loops have in common. It hears of commits, works in runs that never overlap,
 * looks at everything first and again after a failure, cuts long work into turns, and is gone once
 * `stop` has resolved. Its user knows what a change concerns, and what to do about it.
 */
export class CommitLoop implements Pick<LeaderLoop, 'start' | 'stop'> {
  readonly #options: CommitLoopOptions;
  readonly #loop: Loop;
  #isNew = true;
  #isStopped = false;
  #pace: Pace;
  #isWriting = false;
  /** What to mark when it is time to try again. */
  #retries: (() => void)[] = [];
  #unsubscribe = () => {};
  #cancelRetry = () => {};
  #wakesAt: number | undefined;
  #cancelWake = () => {};

  constructor(options: CommitLoopOptions) {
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
    assert(!this.#isWriting, `${this.#options.doing}: a batch outlives its loop`);
  }

  trigger(): void {
    this.#loop.trigger();
  }

  /** Runs at this wall time, too. It replaces the time that was set before; undefined: none. */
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

  /** Looks at everything again. */
  renew(): void {
    this.#isNew = true;
    this.#loop.trigger();
  }

  /**
   * Takes one step after the other. When a turn is full, it writes what the steps returned, lets
   * others have their turn, and continues; so each step reads the store anew. The items of one step
   * are written in one batch.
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

  /** The step under way takes as long as so many others. */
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
      // The store does not say which ones.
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
    // Any other error is a bug.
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
