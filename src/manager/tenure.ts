import type { Cancel, Clock } from '../lib/clock.ts';
import type { LeaderLoop, Store } from './store/port.ts';

const checkMs = 5_000;
/** A longer pause is a break. Shorter ones fit into the spare minute of a stop deadline. */
const pauseMaxMs = 15_000;

/**
 * Knows since when this manager has led without a break. A stop reaches its node only through a
 * leader that works, so stop deadlines count from no earlier. A leader can keep its term although
 * its process stands still or its disk hangs, above all if it is the only manager.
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

  /** By the wall clock, like the deadlines. A jump forward therefore counts as a break. */
  get since(): number {
    // After a pause, another timer may fire before the one of this class.
    this.#check();
    return this.#since;
  }

  start(): void {
    this.#since = this.#clock.now();
    // A stop has the time of its proposal, and no node hears of it before the commit.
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

  /** Begins the tenure anew if a wait that ends now has lasted too long. */
  #noteWait(beganAt: number): void {
    const now = this.#clock.now();
    if (now - beganAt > pauseMaxMs) this.#since = now;
  }
}
