/**
 * Ticks at a steady rate. After a stall at most two come at once: a pause must not look like
 * silence.
 */
import type { Runtime } from '../ports.ts';

const lateTicksMax = 2;
/** Timers may fire a little early. */
const slackMs = 2;

export class Ticker {
  readonly #runtime: Runtime;
  readonly #tickMs: number;
  readonly #onTicks: (ticks: number, skipped: number) => void;
  #lastMs = 0;
  #cancel: (() => void) | undefined;

  constructor(runtime: Runtime, tickMs: number, onTicks: (ticks: number, skipped: number) => void) {
    this.#runtime = runtime;
    this.#tickMs = tickMs;
    this.#onTicks = onTicks;
  }

  start(): void {
    this.#lastMs = this.#runtime.now();
    this.#arm();
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }

  /**
   * Runs the ticks that are due, and lets the timer wait a little longer than a tick. If each
   * heartbeat calls this, an idle follower wakes once per tick instead of twice.
   */
  catchUp(): void {
    this.stop();
    this.#wake(this.#tickMs * 1.25);
  }

  #arm(delayMinMs = 0): void {
    const delayMs = Math.max(delayMinMs, this.#lastMs + this.#tickMs - this.#runtime.now());
    this.#cancel = this.#runtime.setTimer(delayMs, () => this.#wake());
  }

  #wake(delayMinMs = 0): void {
    const passed = Math.floor((this.#runtime.now() - this.#lastMs + slackMs) / this.#tickMs);
    this.#lastMs += passed * this.#tickMs;
    // Before the callback, which may call `stop`.
    this.#arm(delayMinMs);
    const ticks = Math.min(passed, lateTicksMax);
    if (ticks > 0) this.#onTicks(ticks, passed - ticks);
  }
}
