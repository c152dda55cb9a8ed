import type { Command } from 'commander';
import type { ApiService } from '../../client/index.ts';
import type { Context } from '../context.ts';
import { describeError } from '../describe-error.ts';
import { CliError } from '../failure.ts';
import { addLogOptions, type Options, withLogPrinter } from '../service/logs.ts';
import { stackFilters } from './filters.ts';

export function define(command: Command, ctx: Context): void {
  addLogOptions(command)
    .usage('[OPTIONS] STACK')
    .argument('<stack>')
    .action((stack: string, options: Options) => showLogs(ctx, stack, options));
}

function showLogs(ctx: Context, stack: string, options: Options): Promise<void> {
  return withLogPrinter(ctx, options, async (print) => {
    const all = await (await ctx.client()).services.list(stackFilters(stack, undefined));
    if (all.length === 0) throw new CliError(`nothing found in stack: ${stack}`);
    const services = all
      .filter(({ Spec }) => Spec.TaskTemplate.LogDriver?.Name !== 'none')
      .sort((one, other) => (one.Spec.Name < other.Spec.Name ? -1 : 1));
    // A node that is down fails the logs of its services, and the others are needed all the more.
    const show = ({ ID, Spec }: ApiService) =>
      print({ kind: 'services', id: ID, tty: Spec.TaskTemplate.ContainerSpec.TTY === true }).catch((error: unknown) => {
        ctx.stderr.write(`${Spec.Name}: ${describeError(error)}\n`);
        ctx.fail(1);
      });
    if (options.follow === true) await Promise.all(services.map(show));
    else for (const service of services) await show(service);
  });
}
