import type { Command } from 'commander';
import type { Context } from '../context.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('SERVICE')
    .argument('<service>')
    .action(async (name: string) => {
      const { Accepted } = await (await ctx.client()).services.acceptFirstStart(name);
      if (Accepted === 0) ctx.stderr.write(`${name} has no interrupted first start that fails its deploys\n`);
      ctx.stdout.write(`${name}\n`);
    });
}
