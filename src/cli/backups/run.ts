import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { followJob } from './follow.ts';

export function define(command: Command, ctx: Context): void {
  command.action(async () => {
    await followJob(ctx, await (await ctx.client()).backups.run());
  });
}
