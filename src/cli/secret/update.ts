/** `secret update` and `config update`. */
import type { Command } from 'commander';
import type { ApiService, Client } from '../../client/index.ts';
import { defined } from '../../lib/defined.ts';
import { invalid } from '../../lib/errors.ts';
import { type FileKind, isSameFile, listVersions, usesVersion } from '../../model/services/file-versions.ts';
import { isJobSpec } from '../../model/services/job.ts';
import type { FileVersion } from '../../model/services/service.ts';
import type { TaskSpec } from '../../model/spec.ts';
import type { Context } from '../context.ts';
import { printWarnings } from '../output/warnings.ts';
import { adviseRepeat } from '../partial-change.ts';
import { readData } from '../read-data.ts';
import { isStalled } from '../service/wait/outcome.ts';
import { addTimeoutOption, type WaitOptions, waitForServices } from '../service/wait/progress.ts';

export function define(command: Command, ctx: Context): void {
  defineUpdate(command, ctx, 'secret');
}

export function defineUpdate(command: Command, ctx: Context, kind: FileKind): void {
  addTimeoutOption(command);
  command
    .usage(`[OPTIONS] ${kind.toUpperCase()} file|-`)
    .argument('<name>')
    .argument('<file>')
    .option('-d, --detach', 'Exit immediately instead of waiting for its services to converge')
    .option('-q, --quiet', 'Suppress progress output')
    .action(async (name: string, file: string, options: WaitOptions & { detach?: true }) => {
      const data = await readData(ctx, file, `a ${kind}`);
      if (data.length === 0) throw invalid(`the content of ${kind} "${name}" is empty`);
      const client = await ctx.client();
      const files = client[`${kind}s`];
      const { ID, Version, Spec } = await files.inspect(name);
      const Templating = 'Templating' in Spec ? Spec.Templating : undefined;
      const unchanged = { Name: Spec.Name, Labels: Spec.Labels ?? {}, ...defined({ Templating }) };
      const earlier = await client.services.listUsers(kind, [Spec.Name]);
      const updated = await files
        .roll(ID, Version.Index, { ...unchanged, Data: data.toString('base64') })
        .catch(adviseRepeat);
      printWarnings(ctx, updated);
      ctx.stdout.write(`${updated.ID}\n`);
      for (const service of updated.Services) ctx.stderr.write(`Updating service ${service}\n`);
      if (options.detach === true) return;
      // Wait for all services that use the secret or config, so that a repeated command waits for
      // what the first command began.
      const users = earlier.filter(
        ({ Spec: spec }) => (usesVersion(spec, updated.ID) || updated.Services.includes(spec.Name)) && !isJobSpec(spec),
      );
      const stalled = users.filter((one) => isStalled(one) && !updated.Services.includes(one.Spec.Name));
      // A wait for a dependency ends by itself, unless that one has failed.
      const stuck = stalled.filter(({ ServiceStatus }) => ServiceStatus?.Held?.HasFailed !== false);
      printWarnings(ctx, { Warnings: stuck.map(describeStall) });
      const unconcerned = await listUnconcerned(client, stalled, { Kind: kind, Name: Spec.Name, ID: updated.ID });
      await waitForServices(
        ctx,
        users.filter((one) => !unconcerned.includes(one)).map((before) => ({ ref: before.Spec.Name, before })),
        options,
      );
    });
}

function describeStall(service: ApiService): string {
  const { Name } = service.Spec;
  const head = `${Name} has this content already, and its`;
  if (service.UpdateStatus?.State === 'paused')
    return `${head} update stays paused. To resume it, run "tscluster service update ${Name}"`;
  const wait = service.ServiceStatus?.Held;
  return wait === undefined ? `${head} rollback stays paused` : `${head} tasks do not start: ${wait.Message}`;
}

/**
 * Lists the services whose stalled update has nothing to do with this version: they had it
 * before, and no task has another. Their failure must not fail the command, since a pipeline that
 * writes its secrets first would never get to the deploy that mends them.
 */
async function listUnconcerned(
  client: Client,
  stalled: readonly ApiService[],
  version: FileVersion,
): Promise<readonly ApiService[]> {
  if (stalled.length === 0) return [];
  const tasks = await client.tasks.list({ service: stalled.map(({ ID }) => ID), 'desired-state': ['running'] });
  const hasOtherVersion = (spec: TaskSpec): boolean =>
    listVersions(spec).some((one) => isSameFile(one, version) && one.ID !== version.ID);
  return stalled.filter(
    ({ ID, Spec, PreviousSpec = Spec }) =>
      !hasOtherVersion(PreviousSpec.TaskTemplate) &&
      !tasks.some((task) => task.ServiceID === ID && hasOtherVersion(task.Spec)),
  );
}
