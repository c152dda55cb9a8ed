import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { forEach } from '../each.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('NODE [NODE...]')
    .argument('<nodes...>')
    .action(async (nodes: string[]) => {
      const client = await ctx.client();
      await forEach(ctx, nodes, async (name) => {
        await client.nodes.readmit(name);
        ctx.stdout.write(`Node ${name} can renew its certificate within the next 24 hours.\n`);
      });
    });
}
