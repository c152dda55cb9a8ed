/**
 * Linearizable reads. The callers in one turn of the driver's loop share a round of the read index
 * protocol, and then wait for the state machine.
 */
import { must } from '../core/errors.ts';
import type { DropReason, Index } from '../core/types.ts';
import { NotLeaderError } from './errors.ts';
import type { Metrics } from './metrics.ts';
import type { Settings } from './options.ts';
import type { Waiter } from './pending.ts';

interface Group {
  readonly waiters: readonly Waiter<Index>[];
  /** Tokens of unanswered read index requests. */
  readonly tokens: number[];
  askedAtTick: number;
  index: Index | undefined;
}

const roundsMax = 2;

interface Core {
  readIndex(token: number): 'queued' | DropReason;
}

export class ReadBarriers {
  readonly #core: Core;
  readonly #metrics: Metrics;
  readonly #retryTicks: number;
  /**
   * The next token. Tokens start at a random value: a late answer from before a restart must not
   * match a new read.
   */
  #nextToken: number;
  #tick = 0;
  /** Callers for which the core was not asked yet. */
  #arrived: Waiter<Index>[] = [];
  readonly #byToken = new Map<number, Group>();
  #groups: Group[] = [];
  #size = 0;

  constructor(settings: Pick<Settings<never>, 'electionTicks' | 'runtime'>, core: Core, metrics: Metrics) {
    this.#core = core;
    this.#metrics = metrics;
    this.#retryTicks = settings.electionTicks;
    this.#nextToken = settings.runtime.random.uint32() * 2 ** 20 + 1;
  }

  /** The number of callers that wait. */
  get size(): number {
    return this.#size;
  }

  add(waiter: Waiter<Index>): void {
    this.#arrived.push(waiter);
    this.#size += 1;
  }

  /** Whether `ask` would do anything. */
  get waitingToAsk(): boolean {
    return this.#arrived.length > 0 && !this.#isBusy();
  }

  /**
   * Asks the core for all callers that came since the last call. While two rounds are in progress,
   * the next callers wait and share a round: a busy leader answers more of them with fewer
   * messages.
   */
  ask(): void {
    if (!this.waitingToAsk) return;
    const group: Group = { waiters: this.#arrived, tokens: [], askedAtTick: this.#tick, index: undefined };
    this.#metrics.reads += group.waiters.length;
    this.#arrived = [];
    this.#groups.push(group);
    this.#askFor(group);
  }

  answered(token: number, index: Index): void {
    const group = this.#byToken.get(token);
    if (group !== undefined && group.index === undefined) group.index = index;
  }

  /**
   * Answers the callers whose read index the state machine has reached. `applied` is its last
   * entry.
   */
  release(applied: Index): void {
    if (this.#groups.length === 0) return;
    this.#groups = this.#groups.filter((group) => {
      if (group.index === undefined || group.index > applied) return true;
      this.#forget(group);
      for (const waiter of group.waiters) waiter.resolve(group.index);
      return false;
    });
  }

  /**
   * Asks again where the answer was a refusal or got lost, and rejects callers whose time is over.
   */
  tick(ticks: number, nowMs: number, leader: number): void {
    this.#tick += ticks;
    this.#groups = this.#groups.filter((group) => {
      for (const waiter of group.waiters) if (waiter.deadlineMs <= nowMs) waiter.reject(new NotLeaderError(leader));
      const isOpen = group.waiters.some((waiter) => !waiter.settled);
      if (!isOpen) this.#forget(group);
      else if (group.index === undefined && this.#isDue(group)) this.#askFor(group);
      return isOpen;
    });
  }

  failed(token: number): void {
    const group = this.#byToken.get(token);
    this.#byToken.delete(token);
    group?.tokens.splice(group.tokens.indexOf(token), 1);
  }

  failAll(reason: unknown): void {
    for (const waiter of [...this.#arrived, ...this.#groups.flatMap((group) => group.waiters)]) waiter.reject(reason);
    this.#arrived = [];
    this.#groups = [];
    this.#size = 0;
    this.#byToken.clear();
  }

  /**
   * Whether `roundsMax` rounds are in progress. Only rounds of this tick count, because the answers
   * to earlier rounds are probably lost.
   */
  #isBusy(): boolean {
    let rounds = 0;
    for (const { index, askedAtTick } of this.#groups)
      if (index === undefined && askedAtTick === this.#tick) rounds += 1;
    return rounds >= roundsMax;
  }

  #isDue(group: Group): boolean {
    return group.tokens.length === 0 || this.#tick - group.askedAtTick >= this.#retryTicks;
  }

  #askFor(group: Group): void {
    const token = this.#nextToken;
    this.#nextToken += 1;
    group.askedAtTick = this.#tick;
    if (this.#core.readIndex(token) !== 'queued') return;
    group.tokens.push(token);
    this.#byToken.set(token, group);
  }

  #forget(group: Group): void {
    for (const token of group.tokens) this.#byToken.delete(token);
    this.#size -= group.waiters.length;
    must(this.#size >= this.#arrived.length, `${this.#size} callers read, ${this.#arrived.length} of them just came`);
  }
}
