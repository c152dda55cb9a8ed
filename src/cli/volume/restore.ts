import type { Command } from 'commander';
import { replicasOf } from '../../model/defaults.ts';
import { parseSlot } from '../../tasks/name.ts';
import { followJob } from '../backups/follow.ts';
import { confirm, isInteractive } from '../confirm.ts';
import type { Context } from '../context.ts';
import { CliError } from '../failure.ts';
import { createWarner } from '../output/warnings.ts';
import { isStalled } from '../service/wait/outcome.ts';
import { addTimeoutOption, type WaitOptions, waitForServices } from '../service/wait/progress.ts';
import { withStatus } from '../service/wait/read-services.ts';
import type { Target } from '../service/wait/target.ts';

interface Options extends WaitOptions {
  readonly all?: true;
  readonly as?: string;
  readonly at?: string;
  readonly detach?: true;
  readonly force?: true;
  readonly node?: string;
  readonly partial?: true;
}

const ifCutOff =
  'A volume whose restore had begun has either all its earlier files or all of the backup, and its tasks start again on those. If it was lost, they may wait until you restore it again. Files that were replaced stay as an old copy: see "tscluster volume ls".';

export function define(command: Command, ctx: Context): void {
  addTimeoutOption(command);
  command
    .usage('[OPTIONS] VOLUME\n        tscluster volume restore [OPTIONS] --all')
    .argument('[volume]')
    .option('-a, --all', 'Restore every lost volume that has a backup, but none that was removed')
    .option('--as <name>', 'Restore into a new volume of this name, and leave VOLUME and its services as they are')
    .option('--at <id>', 'Use this backup instead of the newest (see "tscluster backups ls")')
    .option('-d, --detach', 'Do not wait for the services to run on the restored files')
    .option('-f, --force', 'Do not ask before replacing files that a node has; they stay as an old copy')
    .option('--node <node>', 'Put the files on this node')
    .option('--partial', 'Restore a volume although its task has other volumes, which stay as they are')
    .action((volume: string | undefined, options: Options) => restore(ctx, volume, options));
}

async function restore(ctx: Context, volume: string | undefined, options: Options): Promise<void> {
  const { all, at, node, force, partial } = options;
  if (!volume === !all) throw new CliError('Error: name one volume, or use --all for those that are lost');
  if (all && force) throw new CliError('Error: --all replaces no files, so it takes no --force: name the volume');
  if (at === '' || node === '') throw new CliError(`Error: ${at === '' ? '--at' : '--node'} is empty`);
  if (options.as !== undefined) return restoreAs(ctx, volume, options.as, options);
  const { backups } = await ctx.client();
  const asked = { ...(volume ? { volume } : { all: true as const }), at, node, partial };
  const following = { ifCutOff, warn: createWarner(ctx) };
  let job = await followJob(ctx, await backups.restore({ ...asked, force }), following);
  if (job.Refusal !== undefined) {
    if (all || !isInteractive(ctx))
      throw new CliError(`Error: ${job.Refusal} ${all ? 'Run the command again' : 'To do that, add --force'}.`);
    await confirm(ctx, [job.Refusal], `Restore ${volume}?`, 'Nothing was restored.');
    job = await followJob(ctx, await backups.restore({ ...asked, force: true }), following);
  }
  if (job.Lines.length === 0 && all) ctx.stdout.write('No volume is left to restore.\n');
  if (options.detach === true) return;
  const targets = await Promise.all(job.Services.map((name) => readWaitTarget(ctx, name, job.Slots)));
  for (const { ref } of targets.filter(({ staysPaused, slots }) => staysPaused && slots === undefined))
    ctx.stderr.write(
      `The restore is complete. The update of ${ref} had stalled before, so not all of its tasks may run: Ctrl-C ends the wait for them.\n`,
    );
  await waitForServices(ctx, targets, options);
}

async function restoreAs(ctx: Context, volume: string | undefined, name: string, options: Options): Promise<void> {
  const { at, node, force, partial } = options;
  if (!volume) throw new CliError('Error: --as takes one volume, and not --all');
  if (name === '') throw new CliError('Error: --as is empty');
  if (force || partial)
    throw new CliError(`Error: --as replaces no files, so it takes no ${force ? '--force' : '--partial'}`);
  const { backups } = await ctx.client();
  await followJob(ctx, await backups.restoreAs(volume, name, { at, node }), {
    ifCutOff: `Volume ${name} either has all files of the backup, or was not made: see "tscluster volume ls".`,
  });
}

/**
 * Builds the target of the wait for a service after a restore. The tasks return with the spec that
 * they ran, so an update that failed earlier does not fail the wait. Only the restored slots are
 * awaited, because another replica may need a restore too.
 */
async function readWaitTarget(ctx: Context, name: string, restored: readonly string[] | undefined): Promise<Target> {
  const before = await withStatus(await ctx.client(), name).catch(() => undefined);
  if (before === undefined) return { ref: name };
  const slots = restored?.map(parseSlot).flatMap(({ service, number }) => (service === name ? number : []));
  if (slots !== undefined && slots.length < replicasOf(before.Spec)) return { ref: name, slots, staysPaused: true };
  return { ref: name, before, staysPaused: isStalled(before) };
}
