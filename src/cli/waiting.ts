/** For commands that wait for work which the cluster has accepted. */

import { ConnectionError } from '../client/errors.ts';
import type { Client } from '../client/index.ts';
import { type Cancel, type Clock, deadline } from '../lib/clock.ts';
import { isKind } from '../lib/errors.ts';
import { Signal } from '../lib/signal.ts';
import { formatDuration } from '../model/values/duration.ts';
import type { Context } from './context.ts';
import { describeError } from './describe-error.ts';
import { CliError } from './failure.ts';
import { Display } from './output/display.ts';

/** How long reads may keep failing. Long enough for an election or a daemon restart. */
const outageLimitMs = 60_000;

/**
 * Tolerates temporary read failures: the change is already stored, so they do not mean that it
 * failed.
 */
export class OutageTolerance {
  readonly #ctx: Context;
  readonly #display: Display;
  #outageSince: number | undefined;

  constructor(ctx: Context, display = new Display(ctx, false)) {
    this.#ctx = ctx;
    this.#display = display;
  }

  /** Returns undefined on a transient error. */
  async read<T>(look: () => Promise<T>): Promise<T | undefined> {
    try {
      const seen = await look();
      this.#outageSince = undefined;
      return seen;
    } catch (error) {
      const isTransient = error instanceof ConnectionError || isKind(error, 'unavailable') || isKind(error, 'deadline');
      if (!isTransient) throw error;
      const now = this.#ctx.clock.monotonic();
      if (this.#outageSince === undefined) this.#display.say('waiting for the managers to answer again');
      this.#outageSince ??= now;
      if (now - this.#outageSince < outageLimitMs) return undefined;
      throw new CliError(
        `The change is stored, but no manager answers to say what became of it: ${describeError(error)}`,
      );
    }
  }
}

/** Passes one step of a wait on, and fails when the time for all steps is over. */
export type TimeLimit = <T>(step: Promise<T>) => Promise<T>;

/** `timeout` is in nanoseconds, and 0 sets no limit. */
export function timeLimit({ clock }: Context, timeout: number): TimeLimit {
  const endsAt = clock.monotonic() + timeout / 1e6;
  const late = () =>
    new CliError(`Error: not done within the timeout of ${formatDuration(timeout)}; the cluster goes on`);
  return (step) => (timeout === 0 ? step : deadline(clock, Math.max(0, endsAt - clock.monotonic()), step, late));
}

/** Sleeps until the time is over, an event of `type` came, or the user pressed Ctrl-C. */
export class Waker {
  readonly #clock: Clock;
  readonly #changed = new Signal();
  readonly #interrupt = new AbortController();
  readonly #stop = new AbortController();
  readonly #cancelInterrupt: Cancel;

  constructor(ctx: Context, client: Client, type: 'service' | 'cluster') {
    this.#clock = ctx.clock;
    this.#cancelInterrupt = ctx.onInterrupt(() => this.#interrupt.abort());
    void this.#listen(client, type);
  }

  /** False: the user stopped waiting. */
  async wait(limitMs: number): Promise<boolean> {
    const cancel = this.#clock.timer(limitMs, () => this.#changed.notify());
    await this.#changed.next(this.#interrupt.signal);
    cancel();
    return !this.#interrupt.signal.aborted;
  }

  /** Undefined: the user stopped waiting for it. */
  unlessInterrupted<T>(work: Promise<T>): Promise<T | undefined> {
    return new Promise((resolve, reject) => {
      this.#interrupt.signal.onabort = () => resolve(undefined);
      work.then(resolve, reject);
    });
  }

  stop(): void {
    this.#cancelInterrupt();
    this.#stop.abort();
    this.#changed.notify();
  }

  async #listen(client: Client, type: string): Promise<void> {
    try {
      for await (const _ of client.events({ type: [type] }, this.#stop.signal)) this.#changed.notify();
    } catch {
      // Without events, fall back to polling.
    }
  }
}
