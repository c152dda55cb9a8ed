import type { Command } from 'commander';
import type { Client } from '../../client/index.ts';
import { sleep } from '../../lib/clock.ts';
import { printable } from '../../lib/text.ts';
import { isUnderWay, movesMax, moveText, type Rebalancing } from '../../model/rebalancing.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';

const pollMs = 250;
/** Unanswered polls in a row that an election may cause. */
const missesMax = 80;

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] [SERVICE...]')
    .argument('[service...]')
    .option('--dry-run', 'Show the moves, and make none')
    .action((services: string[], { dryRun = false }: { dryRun?: boolean }) => rebalance(ctx, services, dryRun));
}

async function rebalance(ctx: Context, services: readonly string[], dryRun: boolean): Promise<void> {
  if (services.includes('')) throw new CliError('Error: the name of a service is empty: name none to rebalance all');
  const client = await ctx.client();
  const earlier = await client.tasks.rebalancing();
  if (isUnderWay(earlier) && !dryRun) await follow(ctx, client, earlier);
  const { Moves, Skipped, Number: number } = await client.tasks.rebalance(services, { dryRun });
  for (const { Name, Reason } of Skipped) say(ctx, `${Name} stays: ${Reason}`);
  if (Moves.length === 0) say(ctx, 'Nothing to move.');
  else if (number === undefined) for (const move of Moves) say(ctx, `Would move ${moveText(move)}`);
  else await follow(ctx, client, { Number: number, Moves, Done: 0 });
  if (Moves.length === movesMax) say(ctx, `One run makes at most ${movesMax} moves: run the command again for more.`);
}

/** The leader makes the moves, and goes on if this command ends. */
async function follow(ctx: Context, client: Client, first: Rebalancing): Promise<void> {
  const total = first.Moves.length;
  let misses = 0;
  for (let run = first, shown = first.Done; ; ) {
    for (const move of run.Moves.slice(shown, run.Done + 1))
      say(ctx, `Moving ${moveText(move)} (${++shown} of ${total})`);
    if (run.Err !== undefined)
      throw new CliError(`Error: rebalancing stopped after ${run.Done} of ${total} moves: ${printable(run.Err)}`);
    if (run.Done === total) return say(ctx, `Moved ${total} ${total === 1 ? 'task' : 'tasks'}.`);
    await sleep(ctx.clock, pollMs);
    try {
      run = await client.tasks.rebalancing();
      misses = 0;
    } catch (error) {
      if (++misses > missesMax) throw error;
    }
    if (run.Number !== first.Number) return follow(ctx, client, run);
  }
}

function say(ctx: Context, line: string): void {
  ctx.stdout.write(`${printable(line)}\n`);
}
