/** Callers that wait for the outcome of their proposals, by the index of the entry. */
import { must } from '../core/errors.ts';
import type { EntryId, Index } from '../core/types.ts';
import { OutcomeUnknown, Superseded } from './errors.ts';
import type { Metrics } from './metrics.ts';

export interface WaitOptions {
  readonly beganMs: number;
  readonly deadlineMs: number;
  readonly signal?: AbortSignal | undefined;
}

/** A caller that waits for one answer. Only the first answer counts. */
export class Waiter<T> {
  readonly beganMs: number;
  readonly deadlineMs: number;
  /**
   * The entry of the proposal, once the core has it. From then on, an abort leaves the outcome
   * unknown.
   */
  at: EntryId | undefined;
  readonly #resolve: (value: T) => void;
  readonly #reject: (reason: unknown) => void;
  readonly #signal: AbortSignal | undefined;
  #settled = false;

  constructor(resolve: (value: T) => void, reject: (reason: unknown) => void, options: WaitOptions) {
    this.#resolve = resolve;
    this.#reject = reject;
    this.beganMs = options.beganMs;
    this.deadlineMs = options.deadlineMs;
    this.#signal = options.signal;
    if (this.#signal?.aborted) this.#onAbort();
    else this.#signal?.addEventListener('abort', this.#onAbort, { once: true });
  }

  get settled(): boolean {
    return this.#settled;
  }

  resolve(value: T): void {
    if (this.#finish()) this.#resolve(value);
  }

  reject(reason: unknown): void {
    if (this.#finish()) this.#reject(reason);
  }

  readonly #onAbort = (): void => {
    const cause: unknown = this.#signal?.reason;
    this.reject(this.at === undefined ? cause : new OutcomeUnknown(this.at, { cause }));
  };

  #finish(): boolean {
    if (this.#settled) return false;
    this.#settled = true;
    this.#signal?.removeEventListener('abort', this.#onAbort);
    return true;
  }
}

/** The id of the proposal's entry, and the state machine's result. */
export interface Outcome<T> {
  readonly at: EntryId;
  readonly result: T;
}

interface Pending<T> {
  readonly at: EntryId;
  readonly waiter: Waiter<Outcome<T>>;
  /**
   * An earlier proposal of this node at the same index, of a lower term. At most one of the two is
   * committed.
   */
  readonly older: Pending<T> | undefined;
}

export class PendingEntries<T> {
  /** The proposals by the index of their entry, in the order of their deadlines. */
  readonly #pending = new Map<Index, Pending<T>>();
  /** The proposals that are the `older` of another proposal. */
  #rivals: Pending<T>[] = [];
  readonly #metrics: Metrics;

  constructor(metrics: Metrics) {
    this.#metrics = metrics;
  }

  get size(): number {
    return this.#pending.size;
  }

  add(at: EntryId, waiter: Waiter<Outcome<T>>): void {
    const older = this.#pending.get(at.index);
    if (older !== undefined) {
      must(older.at.term < at.term, `two proposals at index ${at.index}, of terms ${older.at.term} and ${at.term}`);
      // The key is deleted first, so that the new proposal goes to the end of the map, where its
      // deadline belongs.
      this.#pending.delete(at.index);
      this.#rivals.push(older);
    }
    this.#pending.set(at.index, { at, waiter, older });
    waiter.at = at;
  }

  /**
   * Answers the caller of the applied entry `at` with `result`, or leaves that to `answer`. All
   * other proposals at that index are lost.
   */
  applied(
    at: EntryId,
    result: T,
    how: { readonly nowMs: number; readonly answer?: (waiter: Waiter<Outcome<T>>, outcome: Outcome<T>) => void },
  ): void {
    for (let one = this.#take(at.index); one !== undefined; one = one.older) {
      if (one.at.term !== at.term) this.#supersede(one);
      else if (how.answer !== undefined) how.answer(one.waiter, { at: one.at, result });
      else {
        this.#metrics.observeLatency(how.nowMs - one.waiter.beganMs);
        one.waiter.resolve({ at: one.at, result });
      }
    }
  }

  /** Rejects the proposals at `index`, because an entry of another kind was applied there. */
  superseded(index: Index): void {
    for (let one = this.#take(index); one !== undefined; one = one.older) this.#supersede(one);
  }

  /**
   * Gives up the proposals up to `index`, because a snapshot has replaced that part of the log. A
   * snapshot does not show which proposals it contains.
   */
  skippedTo(index: Index): void {
    for (const [at, one] of this.#pending) {
      if (at > index) continue;
      this.#pending.delete(at);
      this.#giveUp(one);
    }
  }

  expire(nowMs: number): void {
    if (this.#rivals.length > 0) {
      this.#rivals = this.#rivals.filter(({ waiter }) => !waiter.settled);
      for (const { at, waiter } of this.#rivals) if (waiter.deadlineMs <= nowMs) this.#rejectUnknown(at, waiter);
    }
    for (const [index, one] of this.#pending) {
      if (one.waiter.deadlineMs > nowMs) return;
      this.#pending.delete(index);
      this.#giveUp(one);
    }
  }

  failAll(cause: unknown): void {
    for (const one of this.#pending.values()) this.#giveUp(one, { cause });
    this.#pending.clear();
  }

  #take(index: Index): Pending<T> | undefined {
    if (this.#pending.size === 0) return undefined;
    const one = this.#pending.get(index);
    if (one !== undefined) this.#pending.delete(index);
    return one;
  }

  #supersede({ at, waiter }: Pending<T>): void {
    if (!waiter.settled) this.#metrics.proposalsSuperseded += 1;
    waiter.reject(new Superseded(at));
  }

  #giveUp(first: Pending<T>, options?: ErrorOptions): void {
    for (let one: Pending<T> | undefined = first; one !== undefined; one = one.older) {
      this.#rejectUnknown(one.at, one.waiter, options);
    }
  }

  #rejectUnknown(at: EntryId, waiter: Waiter<Outcome<T>>, options?: ErrorOptions): void {
    if (!waiter.settled) this.#metrics.proposalsUnknown += 1;
    waiter.reject(new OutcomeUnknown(at, options));
  }
}
