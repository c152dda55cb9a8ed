import type { Command } from 'commander';
import { printable } from '../../lib/text.ts';
import type { Context } from '../context.ts';
import { followMove } from './follow.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] VOLUME NODE')
    .argument('<volume>')
    .argument('<node>')
    .option('-d, --detach', 'Exit at once instead of waiting for the move to end')
    .option('--dry-run', 'Show what would move, and change nothing')
    .action(async (name: string, node: string, { detach, dryRun }: { detach?: true; dryRun?: true }) => {
      const move = await (await ctx.client()).volumes.move(name, { node, dryRun });
      if (dryRun) ctx.stdout.write('Dry run, nothing was changed.\n');
      const isCancelled = move.Phase === 'undoing' || move.Phase === 'failed';
      if (detach || dryRun || isCancelled) ctx.stdout.write(`${printable(move.Message)}\n`);
      else await followMove(ctx, move);
    });
}
