import type { Command } from 'commander';
import type { Client } from '../../client/index.ts';
import { printable } from '../../lib/text.ts';
import { isUnderWay, movesMax, moveText, type Rebalancing } from '../../model/rebalancing.ts';
import type { Context } from '../context.ts';
import { CliError, exitCodes } from '../failure.ts';
import { duration } from '../options.ts';
import { OutageTolerance, type TimeLimit, timeLimit, Waker } from '../waiting.ts';

/** Each move is an event. This is for one that was missed, as when the manager restarts. */
const lookEveryMs = 5_000;

interface Options {
  readonly dryRun?: boolean;
  readonly timeout?: number;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] [SERVICE...]')
    .argument('[service...]')
    .option('--dry-run', 'Show the moves, and make none')
    .option('--timeout <duration>', 'Fail after waiting this long (default: no limit)', duration)
    .action((services: string[], options: Options) => rebalance(ctx, services, options));
}

async function rebalance(ctx: Context, services: readonly string[], options: Options): Promise<void> {
  const { dryRun = false, timeout = 0 } = options;
  const inTime = timeLimit(ctx, timeout);
  if (services.includes('')) throw new CliError('Error: the name of a service is empty: name none to rebalance all');
  const client = await ctx.client();
  const earlier = await client.tasks.rebalancing();
  if (isUnderWay(earlier) && !dryRun && !(await follow(ctx, client, earlier, inTime))) return;
  const { Moves, Skipped, Number: number } = await client.tasks.rebalance(services, { dryRun });
  for (const { Name, Reason } of Skipped) say(ctx, `${Name} stays: ${Reason}`);
  if (Moves.length === 0) say(ctx, 'Nothing to move.');
  else if (number === undefined) for (const move of Moves) say(ctx, `Would move ${moveText(move)}`);
  else await follow(ctx, client, { Number: number, Moves, Done: 0 }, inTime);
  if (Moves.length === movesMax) say(ctx, `One run makes at most ${movesMax} moves: run the command again for more.`);
}

/** The leader makes the moves. False: the user stopped waiting. */
async function follow(ctx: Context, client: Client, first: Rebalancing, inTime: TimeLimit): Promise<boolean> {
  const [waker, tolerance] = [new Waker(ctx, client, 'cluster'), new OutageTolerance(ctx)];
  try {
    for (let run = first, shown = first.Done; ; ) {
      const total = run.Moves.length;
      for (const move of run.Moves.slice(shown, run.Done + 1))
        say(ctx, `Moving ${moveText(move)} (${++shown} of ${total})`);
      if (run.Err !== undefined)
        throw new CliError(`Error: rebalancing stopped after ${run.Done} of ${total} moves: ${printable(run.Err)}`);
      if (run.Done === total) {
        say(ctx, `Moved ${total} ${total === 1 ? 'task' : 'tasks'}.`);
        return true;
      }
      if (!(await inTime(waker.wait(lookEveryMs)))) break;
      const next = (await tolerance.read(() => inTime(client.tasks.rebalancing()))) ?? run;
      if (next.Number !== run.Number) shown = next.Done;
      run = next;
    }
  } finally {
    waker.stop();
  }
  say(ctx, 'The moves go on in the background.');
  ctx.fail(exitCodes.interrupted);
  return false;
}

function say(ctx: Context, line: string): void {
  ctx.stdout.write(`${printable(line)}\n`);
}
