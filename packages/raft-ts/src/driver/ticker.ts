/**
 * Ticks at a steady rate. An idle node sleeps from one heartbeat to the next, and gets those ticks
 * together. A stall adds one tick at most, because a pause of this process must not look like the
 * silence of its peers.
 */
import type { Runtime } from '../ports.ts';

/** Timers may fire a little early. */
const slackMs = 2;

export interface TickerOptions {
  readonly runtime: Runtime;
  readonly tickMs: number;
  readonly heartbeatTicks: number;
  readonly isLeader: () => boolean;
  readonly onTicks: (ticks: number, skipped: number) => void;
}

export class Ticker {
  readonly #options: TickerOptions;
  #lastMs = 0;
  /** The number of ticks that the timer was set for. */
  #planned = 1;
  #cancel: (() => void) | undefined;

  constructor(options: TickerOptions) {
    this.#options = options;
  }

  start(): void {
    this.#lastMs = this.#options.runtime.now();
    this.#wake(false);
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }

  /** Runs the ticks that are due, and sleeps until the leader's next heartbeat is overdue. */
  heardHeartbeat(): void {
    this.stop();
    this.#wake(true);
  }

  #wake(expectsHeartbeat: boolean): void {
    const { runtime, tickMs, heartbeatTicks, isLeader, onTicks } = this.#options;
    const nowMs = runtime.now();
    const passed = Math.floor((nowMs - this.#lastMs + slackMs) / tickMs);
    const ticks = Math.min(passed, this.#planned + 1);
    this.#lastMs += passed * tickMs;
    this.#planned = expectsHeartbeat || isLeader() ? heartbeatTicks : 1;
    const fromMs = expectsHeartbeat ? nowMs + tickMs / 4 : this.#lastMs;
    // The timer is set before the callback runs, because the callback may call `stop`.
    this.#cancel = runtime.setTimer(fromMs + this.#planned * tickMs - nowMs, () => this.#wake(false));
    if (ticks > 0) onTicks(ticks, passed - ticks);
  }
}
