import type { Clock } from '../../lib/clock.ts';

/** The shortest time over which the load is judged. */
const windowMs = 200;
/** A process that is idle for this share of its time has read all that arrived. */
const idleShare = 1 / 10;
/**
 * At least this share of the time counts as listening, so that a leader that never rests still
 * finds dead nodes.
 */
const countedShareMin = 1 / 10;

/**
 * A clock that counts only the time in which this process would have heard a node. A process that
 * is never idle may be seconds behind with its messages, although it works in short turns and its
 * timers are punctual.
 */
export class ListeningTime {
  readonly #clock: Clock;
  #window: { readonly at: number; readonly idleMs: number };
  #behindMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#window = { at: clock.monotonic(), idleMs: clock.idleMs?.() ?? 0 };
  }

  /** Returns the listening time in ms. Only differences between two results have a meaning. */
  now(): number {
    const at = this.#clock.monotonic();
    const passedMs = at - this.#window.at;
    if (passedMs >= windowMs && this.#clock.idleMs !== undefined) {
      const idleMs = this.#clock.idleMs();
      const countedMs = Math.max(passedMs * countedShareMin, (idleMs - this.#window.idleMs) / idleShare);
      this.#behindMs += Math.max(0, passedMs - countedMs);
      this.#window = { at, idleMs };
    }
    return at - this.#behindMs;
  }
}
