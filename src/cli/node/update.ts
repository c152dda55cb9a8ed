import type { Command } from 'commander';
import { invalid } from '../../lib/errors.ts';
import { printable } from '../../lib/text.ts';
import type { NodeForecast } from '../../model/messages/explain.ts';
import type { Availability, NodeRole, NodeSpec } from '../../model/spec.ts';
import type { Context } from '../context.ts';
import { collect, collectLabel, labelMap } from '../options.ts';
import { printWarnings } from '../output/warnings.ts';
import { followDrain } from '../volume/follow.ts';
import { changeNode, warnOfChange } from './change.ts';
import { resolveNode } from './self.ts';

interface Options {
  readonly availability?: string;
  readonly dryRun?: true;
  readonly labelAdd?: string[];
  readonly labelRm?: string[];
  readonly role?: string;
}

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] NODE')
    .argument('<node>')
    .option('--availability <availability>', 'Availability of the node ("active", "pause", "drain")')
    .option('--dry-run', 'Show what would become of its tasks and their data, and change nothing')
    .option('--label-add <label>', 'Add or update a node label (key=value)', collectLabel)
    .option('--label-rm <key>', 'Remove a node label if exists', collect)
    .option('--role <role>', 'Role of the node ("worker", "manager")')
    .action(async (name: string, options: Options) => {
      const client = await ctx.client();
      const id = await resolveNode(client, name);
      const preview = async () => client.nodes.dryRun(id, changed((await client.nodes.inspect(id)).Spec, options));
      if (options.dryRun === true) return showForecast(ctx, await preview());
      // An older leader has no preview, and the update reports its own errors.
      const forecast: Partial<NodeForecast> = await preview().catch(() => ({}));
      const { Moving: moving = [] } = forecast;
      const earlier = moving.length > 0 ? await client.volumes.moves() : [];
      await changeNode(client, id, (spec) => changed(spec, options));
      ctx.stdout.write(`${name}\n`);
      warnOfChange(ctx, name, forecast);
      if (moving.length === 0) return;
      // Scripts expect the command to return at once, as Docker's does.
      if (ctx.stderr.isTTY === true) await followDrain(ctx, moving, earlier);
    });
}

function showForecast(ctx: Context, forecast: NodeForecast): void {
  for (const line of ['Dry run, nothing was changed.', ...forecast.Effects]) ctx.stdout.write(`${printable(line)}\n`);
  printWarnings(ctx, forecast);
}

/** The daemon checks role and availability. */
function changed(spec: NodeSpec, options: Options): NodeSpec {
  const labels: Record<string, string> = { ...spec.Labels, ...labelMap(options.labelAdd) };
  for (const key of options.labelRm ?? []) {
    if (!Object.hasOwn(labels, key)) throw invalid(`key ${key} doesn't exist in node's labels`);
    delete labels[key];
  }
  return {
    ...spec,
    Labels: labels,
    Role: (options.role as NodeRole | undefined) ?? spec.Role,
    Availability: (options.availability as Availability | undefined) ?? spec.Availability,
  };
}
