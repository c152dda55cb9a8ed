import type { Cancel, Clock } from '../../lib/clock.ts';

/**
 * One timer for each key; setting a key again replaces its timer. Callers bound the number of keys.
 */
export class Alarms {
  readonly #clock: Clock;
  readonly #ring: (key: string) => void;
  readonly #timers = new Map<string, { readonly at: number; readonly cancel: Cancel }>();

  constructor(clock: Clock, ring: (key: string) => void) {
    this.#clock = clock;
    this.#ring = ring;
  }

  /** Sets the timer of `key` to wall time `at`. Undefined cancels it. */
  set(key: string, at: number | undefined): void {
    const old = this.#timers.get(key);
    if (old?.at === at) return;
    old?.cancel();
    this.#timers.delete(key);
    if (at === undefined) return;
    const cancel = this.#clock.timer(Math.max(0, at - this.#clock.now()), () => {
      this.#timers.delete(key);
      this.#ring(key);
    });
    this.#timers.set(key, { at, cancel });
  }

  clear(): void {
    for (const { cancel } of this.#timers.values()) cancel();
    this.#timers.clear();
  }
}
