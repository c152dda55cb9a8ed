import type { Command } from 'commander';
import type { ApiService } from '../../client/index.ts';
import { findPrevious } from '../../model/releases/rollback.ts';
import { isScaled } from '../../model/releases/update.ts';
import type { ValueOptions } from '../../model/services/change-text.ts';
import { retryOnConflict } from '../conflict.ts';
import type { Context } from '../context.ts';
import { addShowValuesOption, uint } from '../options.ts';
import { printWarnings } from '../output/warnings.ts';
import { warnAfterRollback } from '../route/announce.ts';
import { printLeftVolumes, printServiceMigrations } from '../stack/rollback/not-undone.ts';
import { printChanges } from './forecast.ts';
import { addTimeoutOption, type WaitOptions, waitForServices } from './wait/progress.ts';

export interface RollbackOptions extends WaitOptions, ValueOptions {
  readonly detach?: boolean;
  /** The number of the revision to return to. Absent: the spec from before the last change. */
  readonly to?: number;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] SERVICE')
    .argument('<service>')
    .option('-d, --detach', 'Exit immediately instead of waiting for the service to converge')
    .option('-q, --quiet', 'Suppress progress output')
    .option('--to <revision>', 'Go back to this revision (see "service history") but keep the number of replicas', uint)
    .action((name: string, options: RollbackOptions) => rollback(ctx, name, options));
  addShowValuesOption(command);
  addTimeoutOption(command);
}

/** Rolls a service back to an earlier spec. `service update --rollback` uses this function too. */
export async function rollback(ctx: Context, name: string, options: RollbackOptions): Promise<void> {
  const { warnings, before } = await ask(ctx, name, options.to);
  // The rollback is stored. An error here would invite a second rollback, which would undo the
  // first.
  if (options.quiet !== true) await sayWhereTo(ctx, before, options).catch(() => {});
  printWarnings(ctx, { Warnings: warnings });
  await printServiceMigrations(ctx, before);
  ctx.stdout.write(`${name}\n`);
  if (options.detach === true) return;
  if (await waitForServices(ctx, [{ ref: name, before }], options)) await warnAfterRollback(ctx, [before.Spec]);
}

async function sayWhereTo(ctx: Context, before: ApiService, options: RollbackOptions): Promise<void> {
  const { to } = options;
  const { ID, Spec } = before;
  const [now, ...earlier] = await (await ctx.client()).services.history(ID);
  if (now === undefined || earlier[0] === undefined) return;
  // The rollback may only have dropped a waiting write, which the leader's warning says.
  if (before.TsCluster?.QueuedAt !== undefined && Date.parse(now.Since) <= Date.parse(before.UpdatedAt)) return;
  const number = to ?? earlier.find((one) => isScaled(one.Spec, now.Spec))?.Revision;
  const where = number === earlier[0].Revision ? 'its size before it was scaled' : `revision ${number}`;
  // If the rollback skips a revision, the leader's warning says where it goes.
  if (to !== undefined || findPrevious(earlier, before)?.SkipsTo === undefined)
    ctx.stderr.write(`${Spec.Name} returns to ${number === undefined ? 'its previous spec' : where}\n`);
  await printChanges(ctx, ctx.stderr, [earlier[0].Spec, now.Spec], options);
  printLeftVolumes(ctx, before, now.Spec);
}

async function ask(ctx: Context, name: string, to: number | undefined) {
  const client = await ctx.client();
  return retryOnConflict(async () => {
    const service = await client.services.inspect(name);
    const version = service.Version.Index;
    const { Warnings } =
      to === undefined
        ? await client.services.update(service.ID, service.Spec, { version, rollback: true })
        : await client.services.rollback(service.ID, { version, to });
    return { warnings: Warnings ?? [], before: service };
  });
}
