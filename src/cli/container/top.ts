import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { printTable } from '../output/table.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[CONTAINER [ps OPTIONS]]')
    .argument('[container]')
    .argument('[format...]')
    .action(async (name: string | undefined, format: string[]) => {
      if (name === undefined) return (await import('../top/session.ts')).showTop(ctx);
      const { Titles, Processes } = await (await ctx.client()).containers.top(name, format.join(' '));
      printTable(ctx, [Titles, ...Processes]);
    });
}
