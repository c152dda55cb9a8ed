import type { Command } from 'commander';
import type { Filters } from '../../client/index.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { collectFilter } from '../options.ts';

interface Options {
  readonly filter?: Filters;
  readonly force?: boolean;
}

const nothingToPrune = 'No unused networks to remove.\n';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS]')
    .option(
      '--filter <filter>',
      'Remove only networks that match: label=KEY, label=KEY=VALUE, label!=KEY, until=24h, until=TIME',
      collectFilter,
    )
    .option('-f, --force', 'Do not prompt for confirmation')
    .action((options: Options) => prune(ctx, options));
}

/**
 * Removes the unused networks. Where Docker's client asks for confirmation, here the user repeats
 * the command with `--force`.
 */
async function prune(ctx: Context, { filter, force = false }: Options): Promise<void> {
  const client = await ctx.client();
  if (!force) {
    const unused = await client.networks.list({ dangling: ['true'] });
    if (unused.length === 0) return void ctx.stderr.write(nothingToPrune);
    // Networks cannot be listed by all of prune's filters, so their names are not printed.
    if (filter !== undefined) {
      throw new CliError(
        'This removes all networks that no service uses and that match the filters. To continue, add --force.',
      );
    }
    throw new CliError(
      `This removes all networks that no service uses: ${unused.map(({ Name }) => Name).join(', ')}. To continue, add --force.`,
    );
  }
  const { NetworksDeleted: names } = await client.networks.prune(filter);
  if ((names ?? []).length > 0) ctx.stdout.write(`Deleted Networks:\n${(names ?? []).join('\n')}\n\n`);
  else ctx.stderr.write(nothingToPrune);
}
