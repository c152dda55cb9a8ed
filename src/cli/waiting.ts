/** The one way in which commands wait for work that the cluster has accepted. */
import { Option } from 'commander';
import { abortable } from '../lib/abortable.ts';
import { type Clock, deadline, sleep } from '../lib/clock.ts';
import type { ErrorDetails } from '../lib/error-details.ts';
import { detailsOf, isKind } from '../lib/errors.ts';
import { Signal } from '../lib/signal.ts';
import { formatDuration } from '../model/values/duration.ts';
import type { Context } from './context.ts';
import { describeError } from './describe-error.ts';
import { CliError, exitCodes } from './failure.ts';
import { duration } from './options.ts';
import { Display } from './output/display.ts';

/**
 * How long the polls of a wait may keep failing: long enough for an election or a daemon restart.
 */
const outageLimitMs = 60_000;
const outagePollMs = 1_000;
/** The interval at which Docker's client polls. */
const defaultPollMs = 200;
/**
 * How long a request may stay unanswered after the time limit. A manager that falls silent must not
 * prolong a wait by the minutes that a request may take.
 */
const lastAnswerMs = 10_000;

/**
 * Defines the flag `--timeout`. `byDefault` says in words what the command does without the flag.
 */
export function timeoutOption(byDefault: string): Option {
  const help = `Fail after waiting this long, 0 = no limit (default: ${byDefault})`;
  return new Option('--timeout <duration>', help).argParser(duration);
}

/** The time that all waits of one command have together. */
export interface TimeLimit {
  /** In nanoseconds. 0: no limit. */
  readonly timeout: number;
  /** When the time is over, on the monotonic clock. */
  readonly endsAt: number;
}

export function timeLimit({ clock }: Context, timeout = 0): TimeLimit {
  return { timeout, endsAt: clock.monotonic() + (timeout / 1e6 || Number.POSITIVE_INFINITY) };
}

export function timeoutText({ timeout }: TimeLimit): string {
  return `not done within the timeout of ${formatDuration(timeout)}`;
}

/** The command has stopped waiting, while the cluster goes on with the work. */
export class WaitEnded extends CliError {
  readonly why: 'timeout' | 'outage' | 'interrupt';

  constructor(why: WaitEnded['why'], message: string) {
    super(message, why === 'interrupt' ? exitCodes.interrupted : exitCodes.failure);
    this.why = why;
  }
}

export interface Wait {
  /** The command that shows how the work goes on. */
  readonly see: string;
  readonly limit?: TimeLimit;
  /** The display of the progress. The wait ends the display when the wait itself ends. */
  readonly display?: Display;
  /** An event of this type makes the wait poll at once. */
  readonly wakesOn?: 'service' | 'cluster';
  readonly pollMs?: number;
  /**
   * Returns the time after a costly look in which neither `pollMs` nor an event starts the next.
   */
  readonly getRestMs?: () => number;
}

/**
 * Repeats `look` until it gives something other than undefined or false. A look that no manager
 * answers is repeated too: the change is stored, so that does not mean that it has failed.
 * Errors: those of `look`, and `WaitEnded`.
 */
export async function waitUntil<T>(ctx: Context, wait: Wait, look: () => Promise<T | undefined | false>): Promise<T> {
  const { clock } = ctx;
  const { see, limit = timeLimit(ctx), display = new Display(ctx, false), wakesOn, pollMs = defaultPollMs } = wait;
  const ended = new AbortController();
  const due = new Signal();
  const forget = ctx.onInterrupt(() => {
    display.end();
    display.say(`Operation continuing in background.\nUse \`${see}\` to check progress.`);
    ended.abort(new WaitEnded('interrupt', ''));
  });
  if (wakesOn !== undefined) void notifyOfEvents(ctx, wakesOn, due, ended.signal);
  let outageSince: number | undefined;
  try {
    for (;;) {
      try {
        const found = await abortable(answered(clock, limit, look()), ended.signal);
        if (found !== undefined && found !== false) return found;
        outageSince = undefined;
      } catch (error) {
        if (!isKind(error, 'unavailable') && !isKind(error, 'deadline')) throw error;
        if (outageSince === undefined) display.say('waiting for the managers to answer again');
        outageSince ??= clock.monotonic();
        const text = `The change is stored, but no manager answers to say what became of it: ${describeError(error)}`;
        if (clock.monotonic() - outageSince >= outageLimitMs) throw new WaitEnded('outage', text);
      }
      const leftMs = limit.endsAt - clock.monotonic();
      if (leftMs <= 0)
        throw new WaitEnded('timeout', `Error: ${timeoutText(limit)}; the cluster goes on: see "${see}"`);
      const restMs = Math.min(leftMs, wait.getRestMs?.() ?? 0);
      if (restMs > 0) await sleep(clock, restMs, ended.signal);
      const nextMs = Math.min(leftMs, outageSince === undefined ? pollMs : outagePollMs);
      const cancel = clock.timer(Math.max(0, nextMs - restMs), () => due.notify());
      await due.next(ended.signal).finally(cancel);
      ended.signal.throwIfAborted();
    }
  } finally {
    forget();
    display.end();
    ended.abort();
  }
}

function answered<T>(clock: Clock, { endsAt }: TimeLimit, look: Promise<T>): Promise<T> {
  if (!Number.isFinite(endsAt)) return look;
  const text = 'Error: the change is stored, but the timeout has passed and the manager does not answer';
  return deadline(
    clock,
    Math.max(0, endsAt - clock.monotonic()) + lastAnswerMs,
    look,
    () => new WaitEnded('outage', text),
  );
}

async function notifyOfEvents(ctx: Context, type: string, due: Signal, signal: AbortSignal): Promise<void> {
  try {
    for await (const _ of (await ctx.client()).events({ type: [type] }, signal)) due.notify();
  } catch {
    // Without events, the wait goes on by polling alone.
  }
}

/**
 * Repeats a write while the daemon refuses it with `code`, which marks a temporary refusal. A write
 * that may have been made is never repeated.
 * Errors: the last refusal, when the time is over.
 */
export async function retryWhile<T>(
  ctx: Context,
  code: ErrorDetails['code'],
  wait: Wait & { readonly onRetry?: () => Promise<void> },
  write: () => Promise<T>,
): Promise<T> {
  let last = write();
  const isAnswer = (error: unknown) => detailsOf(error).code !== code;
  if (await last.then(() => true, isAnswer)) return last;
  await waitUntil(ctx, wait, async () => {
    await wait.onRetry?.();
    last = write();
    return last.then(() => true, isAnswer);
  }).catch((error: unknown) => {
    if (!hasEndedBy(error, 'timeout')) throw error;
  });
  return last;
}

export function hasEndedBy(error: unknown, why: WaitEnded['why']): boolean {
  return error instanceof WaitEnded && error.why === why;
}
