import type { Command } from 'commander';
import type { Filters } from '../../client/index.ts';
import { replacedKeepDays } from '../../model/volumes/replaced-copy.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { collectFilter } from '../options.ts';
import { humanSize } from '../output/text.ts';
import { printWarnings } from '../output/warnings.ts';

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
      `Also remove unused named volumes, the anonymous ones of ended tasks, and the files that a restore or import replaced, which otherwise stay for ${replacedKeepDays} days`,
    )
    .option('--filter <filter>', 'Only these: label=KEY, label=KEY=VALUE, label!=KEY', collectFilter)
    .option('-f, --force', 'Do not ask')
    .action((options: Options) => prune(ctx, options));
}

/**
 * Removes the unused volumes. Where Docker's client asks for confirmation, here the user repeats
 * the command with `--force`.
 */
async function prune(ctx: Context, { all = false, filter, force = false }: Options): Promise<void> {
  if (!force) {
    const which = all ? 'all volumes' : 'all volumes without a name';
    const replaced = all
      ? 'Those may be the only copy of what was written since a backup.'
      : `Those that were replaced in the last ${replacedKeepDays} days stay, and so do the volumes of the tasks that "service ps" lists.`;
    throw new CliError(
      `This removes ${which} that no service uses, with their files, on every node. It also removes the old copies of moved volumes, and the files that a restore or import replaced. ${replaced} To do it, add --force.`,
    );
  }
  const filters = { ...filter, ...(all ? { all: ['true'] } : {}) };
  const pruned = await (await ctx.client()).volumes.prune(filters);
  const { VolumesDeleted: names, SpaceReclaimed: bytes = 0 } = pruned;
  printWarnings(ctx, pruned);
  if ((names ?? []).length > 0) ctx.stdout.write(`Deleted Volumes:\n${(names ?? []).join('\n')}\n\n`);
  ctx.stdout.write(`Total reclaimed space: ${humanSize(bytes)}\n`);
}
