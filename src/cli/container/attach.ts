import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { exitCodes } from '../failure.ts';
import { showContainerLogs } from './logs.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('CONTAINER')
    .argument('<container>')
    .action(async (name: string) => {
      // The task keeps running when the user leaves, because attach forwards neither input nor
      // signals.
      const hasEnded = await showContainerLogs(ctx, name, { follow: true, tail: '0' });
      const exitCode = async () => (await (await ctx.client()).containers.inspect(name)).State.ExitCode;
      ctx.fail(hasEnded ? await exitCode() : exitCodes.interrupted);
    });
}
