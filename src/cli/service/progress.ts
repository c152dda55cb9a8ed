/**
 * Waits for the outcome of changes to services. It reads their tasks every 200 ms, like Docker's
 * client, and at once after an event of a service.
 */

import type { Command } from 'commander';
import { ConnectionError } from '../../client/errors.ts';
import type { ApiService, Client } from '../../client/index.ts';
import type { Cancel, Clock } from '../../lib/clock.ts';
import { isKind } from '../../lib/errors.ts';
import { Signal } from '../../lib/signal.ts';
import { formatDuration } from '../../model/values/duration.ts';
import { migrationsOf } from '../../tasks/migration.ts';
import type { Context } from '../context.ts';
import { describeError } from '../describe-error.ts';
import { CliError, exitCodes } from '../failure.ts';
import { duration } from '../options.ts';
import { Display } from '../output/display.ts';
import { aftermath } from './aftermath.ts';
import { Outcome, type Target } from './outcome.ts';

const pollMs = 200;

export interface WaitOptions {
  readonly quiet?: boolean | undefined;
  /** Nanoseconds for the whole wait; 0: no limit. Absent: each service's progress deadline. */
  readonly timeout?: number | undefined;
  /** Each line names its service. Absent: if there are several. */
  readonly named?: boolean;
}

export function addTimeoutOption(command: Command): void {
  command.option(
    '--timeout <duration>',
    'Fail after waiting this long (default: the progress deadline without progress, 0 = no limit)',
    duration,
  );
}

/** Waits for all together. False: not all of them run; the exit code is set, the reason printed. */
export async function waitForServices(
  ctx: Context,
  targets: readonly (string | Target)[],
  options: WaitOptions,
): Promise<boolean> {
  const client = await ctx.client();
  const all: Outcome[] = [];
  for (const target of targets) {
    all.push(new Outcome(typeof target === 'string' ? { ref: target } : target, all, options.timeout === undefined));
  }
  const named = options.named ?? all.length > 1;
  const waker = new Waker(ctx, client);
  await watch(ctx, all, waker, { ...options, named }).finally(() => waker.stop());
  // Dependencies come first in a stack. The cause of the other failures belongs in the last lines.
  for (const { verdict, name, service } of all.toReversed()) {
    if (typeof verdict !== 'object') continue;
    ctx.fail(exitCodes.failure);
    ctx.stderr.write(`${named ? `${name}: ` : ''}Error: ${verdict.failure}\n`);
    // The verdict stands, also if the service or the managers are gone by now.
    const lines = service === undefined ? [] : await aftermath(client, service).catch(() => []);
    for (const line of lines) ctx.stderr.write(`${line}\n`);
  }
  return all.every(({ verdict }) => verdict === 'done');
}

async function watch(ctx: Context, all: readonly Outcome[], waker: Waker, options: WaitOptions): Promise<void> {
  const { timeout = 0, named = false } = options;
  const display = new Display(ctx, options.quiet === true);
  const tolerance = new OutageTolerance(ctx, display);
  const endsAt = ctx.clock.monotonic() + (timeout / 1e6 || Number.POSITIVE_INFINITY);
  const open = () => all.filter(({ verdict }) => verdict === undefined);
  while (open().length > 0) {
    const news = await tolerance.read(() => lookAt(ctx, open(), named));
    display.show(
      all.flatMap((one) => linesOf(one, named)),
      !named,
    );
    for (const line of news ?? []) display.say(line);
    if (ctx.clock.monotonic() >= endsAt) {
      for (const one of open())
        one.fail(`not done within the timeout of ${formatDuration(timeout)}; the cluster keeps trying`);
    }
    if (open().length === 0 || (await waker.wait(news === undefined ? outagePollMs : pollMs))) continue;
    const refs = open().map(({ target }) => target.ref);
    display.say(
      `Operation continuing in background.\nUse \`tscluster service ps ${refs.join(' ')}\` to check progress.`,
    );
    return ctx.fail(exitCodes.interrupted);
  }
}

/** Returns what is new. */
async function lookAt(ctx: Context, open: readonly Outcome[], named: boolean): Promise<readonly string[]> {
  const client = await ctx.client();
  const nodes = await client.nodes.list();
  const news: string[] = [];
  for (const one of open) {
    try {
      const service = await withHold(client, await client.services.inspect(one.target.ref));
      const versions = one.target.staysPaused || service.Stopped ? {} : { '_up-to-date': ['true'] };
      const tasks = await client.tasks.list({ service: [service.ID], ...versions });
      const lines = one.see({ service, tasks, nodes, now: ctx.clock.monotonic(), date: ctx.clock.now() });
      news.push(...lines.map((line) => (named ? `${one.name}: ${line}` : line)));
    } catch (error) {
      if (!isKind(error, 'not_found')) throw error;
      one.fail(`service ${one.name} was removed`);
    }
  }
  return news;
}

/** Only a list says whether a service waits for a migration. */
async function withHold(client: Client, service: ApiService): Promise<ApiService> {
  if (migrationsOf(service.Spec.Labels).length === 0) return service;
  return (await client.services.list({ id: [service.ID] }, { status: true }))[0] ?? service;
}

/** Among several services each has one line, so that they fit on a screen. */
function linesOf({ name, progress, verdict, service }: Outcome, named: boolean): (readonly [string, string])[] {
  if (progress === undefined || typeof verdict === 'object' || (named && verdict === 'done')) return [];
  const { header, slots } = progress;
  if (!named) return [['header', header], ...slots.map(({ label, text }) => [label, `${label}: ${text}`] as const)];
  const behind =
    service?.ServiceStatus?.Held?.Message ?? slots.find(({ text }) => text !== 'running' && text !== 'complete')?.text;
  return [[name, `${name}: ${header}${behind === undefined ? '' : ` (${behind})`}`]];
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
