import type { Cancel, Clock } from '../../lib/clock.ts';
import { ListeningTime } from './listening.ts';

export interface Silence {
  readonly ms: number;
  readonly graceMs: number;
}

/** How often a node that was spared is judged again. */
const sparedMs = 100;

interface Watch {
  due: number;
  graceMs: number;
  /** When the timer that is set now should fire. */
  planned: number;
  cancel: Cancel;
}

/**
 * Detects heartbeat timeouts. A heartbeat only moves the deadline; a timer that fires early is
 * re-armed. This process may itself have stalled, so pending I/O is handled before a node expires,
 * and a very late timer grants another grace period. Deadlines are in `ListeningTime`.
 */
export class Liveness {
  readonly #clock: Clock;
  readonly #time: ListeningTime;
  readonly #expired: (nodeId: string) => void;
  readonly #spares: (nodeId: string, silence: Silence) => boolean;
  readonly #watches = new Map<string, Watch>();

  /** `spares`: whether a node whose grace is over gets more time. */
  constructor(clock: Clock, expired: (nodeId: string) => void, spares = (_nodeId: string, _silence: Silence) => false) {
    this.#clock = clock;
    this.#time = new ListeningTime(clock);
    this.#expired = expired;
    this.#spares = spares;
  }

  get size(): number {
    return this.#watches.size;
  }

  has(nodeId: string): boolean {
    return this.#watches.has(nodeId);
  }

  /**
   * Returns how long the node has been silent, and its grace. Undefined: the node is not watched.
   */
  silenceOf(nodeId: string): Silence | undefined {
    const watch = this.#watches.get(nodeId);
    return watch && this.#silence(watch);
  }

  #silence({ due, graceMs }: Watch): Silence {
    return { ms: this.#time.now() - due + graceMs, graceMs };
  }

  /** Sets the node's deadline to `graceMs` from now, even if that is earlier than before. */
  watch(nodeId: string, graceMs: number): void {
    this.forget(nodeId);
    const due = this.#time.now() + graceMs;
    const watch: Watch = { due, graceMs, planned: due, cancel: () => {} };
    this.#watches.set(nodeId, watch);
    this.#arm(nodeId, watch);
  }

  /**
   * Moves the deadline of a node that has shown itself alive. Does nothing for a node that is not
   * watched.
   */
  touch(nodeId: string, graceMs: number): void {
    const watch = this.#watches.get(nodeId);
    if (watch === undefined) return;
    watch.graceMs = graceMs;
    watch.due = this.#time.now() + graceMs;
    if (watch.due < watch.planned) this.watch(nodeId, graceMs);
  }

  forget(nodeId: string): void {
    this.#watches.get(nodeId)?.cancel();
    this.#watches.delete(nodeId);
  }

  clear(): void {
    for (const watch of this.#watches.values()) watch.cancel();
    this.#watches.clear();
  }

  #arm(nodeId: string, watch: Watch, at = watch.due): void {
    watch.planned = at;
    const delayMs = at - this.#time.now();
    const firesAt = this.#clock.monotonic() + delayMs;
    watch.cancel = this.#clock.timer(delayMs, () => this.#fire(nodeId, watch, this.#clock.monotonic() - firesAt));
  }

  #fire(nodeId: string, watch: Watch, lateMs: number): void {
    if (this.#watches.get(nodeId) !== watch) return;
    const now = this.#time.now();
    if (lateMs > watch.graceMs / 3) watch.due = Math.max(watch.due, now + watch.graceMs);
    if (watch.due > now) this.#arm(nodeId, watch);
    else this.#clock.defer(() => this.#decide(nodeId, watch)); // the sockets are read first
  }

  #decide(nodeId: string, watch: Watch): void {
    if (this.#watches.get(nodeId) !== watch) return;
    const now = this.#time.now();
    if (watch.due > now) return this.#arm(nodeId, watch);
    if (this.#spares(nodeId, this.#silence(watch))) return this.#arm(nodeId, watch, now + sparedMs);
    this.#watches.delete(nodeId);
    this.#expired(nodeId);
  }
}
