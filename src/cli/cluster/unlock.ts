import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';

export function define(command: Command, ctx: Context): void {
  command.usage('').action(async () => {
    const client = await ctx.client();
    const { LocalNodeState } = (await client.info()).Swarm;
    if (LocalNodeState === 'inactive') throw new CliError('Error: This node is not part of a cluster');
    if (LocalNodeState !== 'locked') throw new CliError('Error: this node is not locked');
    await client.swarm.unlock((await ctx.readLine('Enter unlock key: ')).trim());
  });
}
