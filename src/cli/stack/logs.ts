import type { Command } from 'commander';
import type { Context } from '../context.ts';
import { describeError, describeNotFound } from '../describe-error.ts';
import { CliError } from '../failure.ts';
import { addLogOptions, type Options, printLogs, readQuery } from '../service/logs/logs.ts';
import { stackFilters } from './filters.ts';

export function define(command: Command, ctx: Context): void {
  addLogOptions(command)
    .usage('[OPTIONS] STACK')
    .argument('<stack>')
    .action((stack: string, options: Options) => showLogs(ctx, stack, options));
}

async function showLogs(ctx: Context, stack: string, options: Options): Promise<void> {
  const query = readQuery(ctx, options);
  const scope = stackFilters(stack, undefined);
  const all = await (await ctx.client()).services.list(scope);
  if (all.length === 0) throw new CliError(describeNotFound(stack, `nothing found in stack: ${stack}`));
  const targets = all
    .filter(({ Spec }) => Spec.TaskTemplate.LogDriver?.Name !== 'none')
    .map(({ ID, Spec }) => ({
      kind: 'services' as const,
      id: ID,
      name: Spec.Name,
      tty: Spec.TaskTemplate.ContainerSpec.TTY === true,
    }))
    .sort((one, other) => (one.name < other.name ? -1 : 1));
  // A node that is down fails the logs of its services, and then the logs of the other services are
  // needed all the more.
  await printLogs(ctx, { targets, scope, query, options }, (error, { name }) => {
    ctx.stderr.write(`${name}: ${describeError(error)}\n`);
    ctx.fail(1);
  });
}
