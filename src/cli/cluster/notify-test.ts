import type { Command } from 'commander';
import type { Context } from '../context.ts';

export function define(command: Command, ctx: Context): void {
  command.action(async () => {
    const { Message, Ping } = await (await ctx.client()).swarm.testNotify();
    if (Message) ctx.stdout.write('The test message was delivered.\n');
    if (Ping) ctx.stdout.write('The ping was delivered.\n');
  });
}
