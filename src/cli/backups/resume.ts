import type { Command } from 'commander';
import type { Context } from '../context.ts';

export function define(command: Command, ctx: Context): void {
  command.action(async () => {
    const { WasHeld } = await (await ctx.client()).backups.resume();
    ctx.stdout.write(`This cluster ${WasHeld ? 'now' : 'already'} saves and prunes on its schedule.\n`);
  });
}
