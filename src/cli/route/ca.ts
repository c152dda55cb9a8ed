import type { Command } from 'commander';
import type { Context } from '../context.ts';

export function define(command: Command, ctx: Context): void {
  command.action(async () => {
    ctx.stdout.write(await (await ctx.client()).routes.ca());
  });
}
