import type { Cancel, Clock } from '../lib/clock.ts';
import type { LeaderLoop, Store } from './store/port.ts';

const checkMs = 5_000;
/**
 * A longer pause of the leader is a break in its tenure. A shorter pause fits into the spare minute
 * of a stop deadline.
 */
const pauseMaxMs = 15_000;

/**
 * Records since when this manager has led without a break. The order to stop a task reaches the
 * node only through a working leader, so the deadline of a stop counts from that time at the
 * earliest. A new Raft term is not the only kind of break: a leader can keep its term although its
 * process stands still or its disk hangs, above all if it is the only manager.
 */
export class Tenure implements LeaderLoop {
  readonly name = 'tenure';
  readonly #store: Pick<Store, 'subscribe'>;
  readonly #clock: Clock;
  #since: number;
  #checkedAt: number;
  #unsubscribe: Cancel = () => {};
  #cancelCheck: Cancel = () => {};

  constructor(store: Pick<Store, 'subscribe'>, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
    this.#since = clock.now();
    this.#checkedAt = this.#since;
  }

  /**
   * When the unbroken tenure began. The time is by the wall clock, like the deadlines, so a jump of
   * the clock forward counts as a break.
   */
  get since(): number {
    // After a pause, the caller's timer may fire before the timer of this class has noticed the
    // pause.
    this.#check();
    return this.#since;
  }

  start(): void {
    this.#since = this.#clock.now();
    // A slow commit counts as a break too. The order to stop a task carries the time of its
    // proposal, but no node hears of the order before the commit.
    this.#unsubscribe = this.#store.subscribe(({ at }) => this.#noteWait(at ?? this.#clock.now()));
    this.#watch();
  }

  async stop(): Promise<void> {
    this.#unsubscribe();
    this.#cancelCheck();
  }

  #watch(): void {
    this.#check();
    this.#cancelCheck = this.#clock.timer(checkMs, () => this.#watch());
  }

  #check(): void {
    this.#noteWait(this.#checkedAt);
    this.#checkedAt = this.#clock.now();
  }

  /** Begins the tenure anew if the wait from `beganAt` until now has lasted too long. */
  #noteWait(beganAt: number): void {
    const now = this.#clock.now();
    if (now - beganAt > pauseMaxMs) this.#since = now;
  }
}
