/**
 * Waits for the outcome of changes to services. It reads their tasks every 200 ms, like Docker's
 * client, and at once after an event of a service.
 */

import type { Command } from 'commander';
import type { ApiService, Client } from '../../client/index.ts';
import { deadline } from '../../lib/clock.ts';
import { isKind } from '../../lib/errors.ts';
import { formatDuration } from '../../model/values/duration.ts';
import { migrationsOf } from '../../tasks/migration.ts';
import type { Context } from '../context.ts';
import { CliError, exitCodes } from '../failure.ts';
import { duration } from '../options.ts';
import { Display } from '../output/display.ts';
import { OutageTolerance, Waker } from '../waiting.ts';
import { aftermath } from './aftermath.ts';
import { Outcome, type Target } from './outcome.ts';

const pollMs = 200;
const outagePollMs = 1_000;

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
  const waker = new Waker(ctx, client, 'service');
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
    const news = await tolerance.read(() => waker.unlessInterrupted(answered(ctx, endsAt, lookAt(ctx, open(), named))));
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

const lastAnswerMs = 10_000;

/** A manager that falls silent must not prolong the wait by the minutes that a request may take. */
function answered<T>({ clock }: Context, endsAt: number, look: Promise<T>): Promise<T> {
  if (!Number.isFinite(endsAt)) return look;
  const silence = () =>
    new CliError('Error: the change is stored, but the timeout has passed and the manager does not answer');
  return deadline(clock, endsAt - clock.monotonic() + lastAnswerMs, look, silence);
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
export async function withHold(client: Client, service: ApiService): Promise<ApiService> {
  if (migrationsOf(service.Spec.Labels).length === 0) return service;
  return (await client.services.list({ id: [service.ID] }, { status: true }))[0] ?? service;
}

/** Among several services each has one line, so that they fit on a screen. */
function linesOf({ name, progress, verdict, service }: Outcome, named: boolean): (readonly [string, string])[] {
  if (progress === undefined || typeof verdict === 'object' || (named && verdict === 'done') || service?.Schedule)
    return [];
  const { header, slots } = progress;
  if (!named) return [['header', header], ...slots.map(({ label, text }) => [label, `${label}: ${text}`] as const)];
  const behind =
    service?.ServiceStatus?.Held?.Message ?? slots.find(({ text }) => text !== 'running' && text !== 'complete')?.text;
  return [[name, `${name}: ${header}${behind === undefined ? '' : ` (${behind})`}`]];
}
