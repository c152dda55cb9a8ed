import type { Command } from 'commander';
import type { Client } from '../../client/index.ts';
import { plural, printable } from '../../lib/text.ts';
import { describeSkipped, isUnderWay, movesMax, moveText, type Rebalancing } from '../../model/cluster/rebalancing.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { ClosedPorts, noteMovingSlots } from '../service/wait/closed-ports.ts';
import { type TimeLimit, timeLimit, timeoutOption, waitUntil } from '../waiting.ts';

/** Each move causes an event. Polling covers a missed event, as when the manager restarts. */
const lookEveryMs = 5_000;

interface Options {
  readonly dryRun?: boolean;
  readonly timeout?: number;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] [SERVICE...]')
    .argument('[service...]')
    .option('--dry-run', 'Show which tasks would move, and change nothing')
    .addOption(timeoutOption('0'))
    .action((services: string[], options: Options) => rebalance(ctx, services, options));
}

async function rebalance(ctx: Context, services: readonly string[], options: Options): Promise<void> {
  const { dryRun = false, timeout = 0 } = options;
  const limit = timeLimit(ctx, timeout);
  if (services.includes('')) throw new CliError('Error: the name of a service is empty: name none to rebalance all');
  const client = await ctx.client();
  const earlier = await client.tasks.rebalancing();
  if (isUnderWay(earlier) && !dryRun) await follow(ctx, client, earlier, limit);
  const { Moves, Skipped, Number: number } = await client.tasks.rebalance(services, { dryRun });
  for (const skipped of Skipped) say(ctx, describeSkipped(skipped));
  if (Moves.length === 0) say(ctx, 'Nothing to move.');
  else if (number === undefined) for (const move of Moves) say(ctx, `Would move ${moveText(move)}`);
  else await follow(ctx, client, { Number: number, Moves, Done: 0 }, limit);
  if (Moves.length === movesMax) say(ctx, `One run makes at most ${movesMax} moves: run the command again for more.`);
}

/** Prints the moves of a rebalancing while the leader makes them, until all are done. */
async function follow(ctx: Context, client: Client, first: Rebalancing, limit: TimeLimit): Promise<void> {
  let { Number: number, Done: shown } = first;
  const show = (run: Rebalancing): boolean => {
    const total = run.Moves.length;
    if (run.Number !== number) [number, shown] = [run.Number, run.Done];
    for (const move of run.Moves.slice(shown, run.Done + 1))
      say(ctx, `Moving ${moveText(move)} (${++shown} of ${total})`);
    if (run.Err !== undefined)
      throw new CliError(`Error: rebalancing stopped after ${run.Done} of ${total} moves: ${printable(run.Err)}`);
    if (run.Done === total) say(ctx, `Moved ${plural(total, 'task')}.`);
    return run.Done === total;
  };
  show(first);
  const wait = { see: 'tscluster rebalance', limit, wakesOn: 'cluster', pollMs: lookEveryMs } as const;
  const closed = new ClosedPorts();
  await waitUntil(ctx, wait, async () => {
    const run = await client.tasks.rebalancing();
    if (show(run)) return true;
    const moving = run.Moves.slice(run.Done, run.Done + 1).map(({ Name }) => Name);
    for (const line of await noteMovingSlots(ctx, closed, moving)) say(ctx, line);
    return false;
  });
}

function say(ctx: Context, line: string): void {
  ctx.stdout.write(`${printable(line)}\n`);
}
