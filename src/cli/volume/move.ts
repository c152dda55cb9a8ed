import type { Command } from 'commander';
import { printable } from '../../lib/text.ts';
import type { Context } from '../context.ts';
import { timeoutOption } from '../waiting.ts';
import { followMove } from './follow.ts';

interface Options {
  readonly detach?: true;
  readonly dryRun?: true;
  readonly timeout?: number;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] VOLUME NODE')
    .argument('<volume>')
    .argument('<node>')
    .option('-d, --detach', 'Exit at once instead of waiting for the move to end')
    .option('--dry-run', 'Show what would move, and change nothing')
    .addOption(timeoutOption('0'))
    .action(async (name: string, node: string, { detach, dryRun, timeout = 0 }: Options) => {
      const move = await (await ctx.client()).volumes.move(name, { node, dryRun });
      if (dryRun) ctx.stdout.write('Dry run, nothing was changed.\n');
      const isCancelled = move.Phase === 'undoing' || move.Phase === 'failed';
      if (detach || dryRun || isCancelled) ctx.stdout.write(`${printable(move.Message)}\n`);
      else await followMove(ctx, move, timeout);
    });
}
