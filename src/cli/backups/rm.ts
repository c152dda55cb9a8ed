import type { Command } from 'commander';
import { confirm, isInteractive } from '../confirm.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { createWarner } from '../output/warnings.ts';
import { followJob } from './follow.ts';

interface Options {
  readonly force?: true;
}

const ifCutOff = 'The repository may still have the data, even if "tscluster backups ls" no longer shows the volume.';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] VOLUME')
    .argument('<volume>')
    .option('-f, --force', 'Do not ask')
    .action((volume: string, options: Options) => erase(ctx, volume, options));
}

async function erase(ctx: Context, volume: string, { force }: Options): Promise<void> {
  const { backups } = await ctx.client();
  const following = { ifCutOff, warn: createWarner(ctx) };
  const { Refusal } = await followJob(ctx, await backups.erase(volume, { force }), following);
  if (Refusal === undefined) return;
  if (!isInteractive(ctx)) throw new CliError(`Error: ${Refusal} To erase it, add --force.`);
  await confirm(ctx, [Refusal], `Erase ${volume} from the backups?`, 'Nothing was erased.');
  await followJob(ctx, await backups.erase(volume, { force: true }), following);
}
