/** `secret update` and `config update`. */
import type { Command } from 'commander';
import { defined } from '../../lib/defined.ts';
import { invalid } from '../../lib/errors.ts';
import type { FileKind } from '../../model/services/file-versions.ts';
import { isJobSpec } from '../../model/services/job.ts';
import type { Context } from '../context.ts';
import { printWarnings } from '../output/warnings.ts';
import { readData } from '../read-data.ts';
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
      const kept = { Name: Spec.Name, Labels: Spec.Labels ?? {}, ...defined({ Templating }) };
      const earlier = await client.services.list();
      const updated = await files.roll(ID, Version.Index, { ...kept, Data: data.toString('base64') });
      printWarnings(ctx, updated);
      ctx.stdout.write(`${updated.ID}\n`);
      for (const service of updated.Services) ctx.stderr.write(`Updating service ${service}\n`);
      if (options.detach === true) return;
      // Wait for all services that use the secret or config, so that a repeated command waits for
      // what the first command began.
      const users = earlier.filter(({ Spec: spec }) => {
        const { Secrets = [], Configs = [] } = spec.TaskTemplate.ContainerSpec;
        const uses =
          Secrets.some(({ SecretID }) => SecretID === updated.ID) ||
          Configs.some(({ ConfigID }) => ConfigID === updated.ID);
        return (uses || updated.Services.includes(spec.Name)) && !isJobSpec(spec);
      });
      for (const { Spec: spec, UpdateStatus: status } of users) {
        if (status?.State !== 'paused' || updated.Services.includes(spec.Name)) continue;
        const retry = `tscluster service update ${spec.Name}`;
        ctx.stderr.write(
          `${spec.Name} has this content already, and its update stays paused. To resume it, run "${retry}"\n`,
        );
      }
      await waitForServices(
        ctx,
        users.map((before) => ({ ref: before.Spec.Name, before })),
        options,
      );
    });
}
