/**
 * Remembers for a while to which ports of this node's containers a route has led. A proxy may learn
 * later than this node that the route has moved to another service, and still sends requests here.
 */
import type { Cancel, Clock } from '../../../lib/clock.ts';

/** As long as the stop of a task waits for a busy node to withdraw its routes. */
const retentionMs = 10_000;

export class RecentRoutes {
  readonly #clock: Clock;
  readonly #onForgotten: () => void;
  #present: ReadonlySet<string> = new Set();
  /** The targets that have lost their route, each with the timer that forgets it. */
  readonly #former = new Map<string, Cancel>();

  constructor(clock: Clock, onForgotten: () => void) {
    this.#clock = clock;
    this.#onForgotten = onForgotten;
  }

  /** The present and former targets, as keys of the set `admitted`. */
  get targets(): ReadonlySet<string> {
    return this.#present.union(this.#former);
  }

  /** Notes the targets that have a route now. Call it after writing the table. */
  note(targets: ReadonlySet<string>): void {
    for (const target of this.#present.difference(targets)) {
      const forget = (): void => {
        this.#former.delete(target);
        this.#onForgotten();
      };
      this.#former.get(target)?.();
      this.#former.set(target, this.#clock.timer(retentionMs, forget));
    }
    this.#present = targets;
  }

  clear(): void {
    for (const cancel of this.#former.values()) cancel();
    this.#former.clear();
    this.#present = new Set();
  }
}
