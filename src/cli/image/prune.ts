import type { Command } from 'commander';
import type { Filters } from '../../client/index.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { collectFilter } from '../options.ts';
import { humanSize } from '../output/text.ts';

interface Options {
  readonly all?: boolean;
  readonly filter?: Filters;
  readonly force?: boolean;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option(
      '-a, --all',
      'Also remove imported images, which may exist nowhere else. Pushed ones with a tag need "image rm"',
    )
    .option(
      '--filter <filter>',
      'Only these: until=24h (unused for so long), label=KEY[=VALUE], label!=KEY',
      collectFilter,
    )
    .option('-f, --force', 'Do not ask')
    .action((options: Options) => prune(ctx, options));
}

async function prune(ctx: Context, { all = false, filter, force = false }: Options): Promise<void> {
  if (!force) {
    const which = all ? 'pulled and imported' : 'pulled';
    throw new CliError(
      `This removes the ${which} images that no service needs, on every node, and unused builds without a name. To do it, add --force.`,
    );
  }
  const pruned = await (await ctx.client()).images.prune({ ...filter, dangling: [String(!all)] });
  for (const warning of pruned.Warnings) ctx.stderr.write(`WARNING: ${warning}\n`);
  const lines = pruned.ImagesDeleted.map(({ Deleted, Node }) => `${Node}: ${Deleted}\n`);
  if (lines.length > 0) ctx.stdout.write(`Deleted Images:\n${lines.join('')}\n`);
  ctx.stdout.write(`Total reclaimed space: ${humanSize(pruned.SpaceReclaimed)}\n`);
}
