/**
 * Waits until a service is in its desired state, and stays there for the monitor period. Docker's
 * API has no events for task states, so it reads them every 200 ms, like Docker's client, and at
 * once after an event of the service.
 */
import { ConnectionError } from '../../client/errors.ts';
import type { ApiService, Client } from '../../client/index.ts';
import type { Cancel, Clock } from '../../lib/clock.ts';
import { isKind } from '../../lib/errors.ts';
import { Signal } from '../../lib/signal.ts';
import { formatDuration } from '../../model/values/duration.ts';
import type { Context } from '../context.ts';
import { describeError } from '../describe-error.ts';
import { CliError } from '../failure.ts';
import { Display } from '../output/display.ts';
import { type Progress, progressOf } from './converge.ts';

const pollMs = 200;
const defaultMonitorNanos = 5_000_000_000;

export interface WaitOptions {
  readonly quiet: boolean;
  /**
   * The update was paused before, so a paused state is no failure, and tasks of any version count.
   */
  readonly paused?: boolean;
}

type Outcome = 'done' | 'interrupted';

export async function waitForService(ctx: Context, ref: string, options: WaitOptions): Promise<Outcome> {
  const waker = new Waker(ctx, await ctx.client());
  const display = new Display(ctx, options.quiet);
  try {
    return await watch(ctx, ref, { waker, display, paused: options.paused === true });
  } finally {
    waker.stop();
  }
}

interface Watch {
  readonly waker: Waker;
  readonly display: Display;
  readonly paused: boolean;
}

async function watch(ctx: Context, ref: string, { waker, display, paused }: Watch): Promise<Outcome> {
  const client = await ctx.client();
  let convergedAt: number | undefined;
  let rollbackSaid = false;
  const tolerance = new OutageTolerance(ctx, display);
  for (;;) {
    const seen = await tolerance.read(() => read(client, ref, paused));
    if (seen === undefined) {
      if (await waker.wait(outagePollMs)) continue;
      return 'interrupted';
    }
    const { service, progress } = seen;
    if (!paused) checkUpdate(service);
    if (service.UpdateStatus?.State === 'rollback_started' && !rollbackSaid) {
      rollbackSaid = true;
      display.say(`rollback: ${service.UpdateStatus.Message ?? ''}`);
    }
    display.show([
      ['header', progress.header],
      ...progress.slots.map(({ label, text }) => [label, `${label}: ${text}`] as const),
    ]);
    const now = ctx.clock.monotonic();
    if (!progress.converged) {
      if (convergedAt !== undefined) display.say('verify: Detected task failure');
      convergedAt = undefined;
    } else if (progress.job) {
      display.say('job complete');
      return 'done';
    }
    const monitorMs = (service.Spec.UpdateConfig?.Monitor || defaultMonitorNanos) / 1e6;
    if (progress.converged && convergedAt === undefined) {
      convergedAt = now;
      display.say(`verify: Waiting ${words(monitorMs)} to verify that tasks are stable...`);
    }
    if (convergedAt !== undefined && now - convergedAt >= monitorMs) {
      display.say(`verify: Service ${ref} converged`);
      return 'done';
    }
    const remaining = convergedAt === undefined ? pollMs : convergedAt + monitorMs - now;
    if (!(await waker.wait(Math.min(pollMs, remaining)))) {
      display.say(`Operation continuing in background.\nUse \`tscluster service ps ${ref}\` to check progress.`);
      return 'interrupted';
    }
  }
}

/** How long reads may keep failing. Long enough for an election or a daemon restart. */
const outageLimitMs = 60_000;
const outagePollMs = 1_000;

/**
 * Tolerates temporary read failures: the service is already stored, so they do not mean that it
 * failed.
 */
class OutageTolerance {
  readonly #ctx: Context;
  readonly #display: Display;
  #outageSince: number | undefined;

  constructor(ctx: Context, display: Display) {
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

async function read(
  client: Client,
  ref: string,
  paused: boolean,
): Promise<{ service: ApiService; progress: Progress }> {
  const service = await client.services.inspect(ref);
  const [tasks, nodes] = await Promise.all([
    client.tasks.list({ service: [service.ID], ...(paused ? {} : { '_up-to-date': ['true'] }) }),
    client.nodes.list(),
  ]);
  return { service, progress: progressOf(service, tasks, nodes) };
}

function checkUpdate(service: ApiService): void {
  const { State, Message } = service.UpdateStatus ?? {};
  if (State === 'paused') throw new CliError(`Error: service update paused: ${Message ?? ''}`);
  if (State === 'rollback_paused') throw new CliError(`Error: service rollback paused: ${Message ?? ''}`);
}

function words(durationMs: number): string {
  const seconds = durationMs / 1000;
  return Number.isInteger(seconds) ? `${seconds} second${seconds === 1 ? '' : 's'}` : formatDuration(durationMs * 1e6);
}

/** Sleeps until the time is over, something happened to a service, or the user pressed Ctrl-C. */
class Waker {
  readonly #clock: Clock;
  readonly #changed = new Signal();
  readonly #interrupt = new AbortController();
  readonly #stop = new AbortController();
  readonly #cancelInterrupt: Cancel;

  constructor(ctx: Context, client: Client) {
    this.#clock = ctx.clock;
    this.#cancelInterrupt = ctx.onInterrupt(() => this.#interrupt.abort());
    void this.#listen(client);
  }

  /** False: the user stopped waiting. */
  async wait(limitMs: number): Promise<boolean> {
    const cancel = this.#clock.timer(limitMs, () => this.#changed.notify());
    await this.#changed.next(this.#interrupt.signal);
    cancel();
    return !this.#interrupt.signal.aborted;
  }

  stop(): void {
    this.#cancelInterrupt();
    this.#stop.abort();
  }

  async #listen(client: Client): Promise<void> {
    try {
      for await (const _ of client.events({ type: ['service'] }, this.#stop.signal)) this.#changed.notify();
    } catch {
      // Without events, fall back to polling.
    }
  }
}

/** Waits for several services, one after the other. A problem sets the exit code to 1. */
export async function waitForServices(ctx: Context, refs: readonly string[], options: WaitOptions): Promise<void> {
  for (const ref of refs) {
    try {
      if ((await waitForService(ctx, ref, options)) === 'interrupted') return;
    } catch (error) {
      ctx.stderr.write(`${ref}: ${error instanceof CliError ? error.message : describeError(error)}\n`);
      ctx.fail(1);
    }
  }
}
