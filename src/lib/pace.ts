import type { Clock } from './clock.ts';

/** Steps in one turn: enough to keep the log busy, and few enough that heartbeats do not wait. */
export const stepsPerTurn = 1_000;

/**
 * Cuts long work into turns of the event loop, so that a walk over a large cluster delays no
 * heartbeat or election. It counts steps, not time, so a simulated run repeats exactly. The state
 * may change during a pause.
 */
export class Pace {
  readonly #clock: Clock;
  #spent = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Counts steps. Returns true if this turn is full, and the caller should `pause`. */
  spend(steps = 1): boolean {
    this.#spent += steps;
    return this.#spent >= stepsPerTurn;
  }

  /** Resolves in the next turn. */
  pause(): Promise<void> {
    this.#spent = 0;
    return new Promise((resolve) => this.#clock.defer(resolve));
  }

  /** Visits the items that exist now. One visit costs `steps`. */
  async each<T>(items: Iterable<T>, visit: (item: T) => void, steps = 1): Promise<void> {
    for (const item of [...items]) {
      visit(item);
      if (this.spend(steps)) await this.pause();
    }
  }
}
