import type { Command } from 'commander';
import type { ApiVolumeOnNode, Client } from '../../client/index.ts';
import { defined } from '../../lib/defined.ts';
import { claimText, formatSize } from '../../presentation/volumes.ts';
import { confirm, isInteractive } from '../confirm.ts';
import type { Context } from '../context.ts';
import { forEach } from '../each.ts';
import { printWarnings } from '../output/warnings.ts';

export function define(command: Command, ctx: Context): void {
  command
    .usage('[OPTIONS] VOLUME [VOLUME...]')
    .argument('<names...>')
    .option('-f, --force', 'Do not ask, ignore missing volumes, and give up the copies on nodes that are down')
    .option('--node <node>', 'Remove only the copy on this node, even if services use another copy')
    .action(async (names: string[], { force = false, node }: { readonly force?: boolean; readonly node?: string }) => {
      const client = await ctx.client();
      const losses =
        node !== undefined && !force && isInteractive(ctx) ? await describeLosses(client, node, names) : [];
      if (losses.length > 0) await confirm(ctx, losses, 'Delete these files?');
      const onWarnings = (Warnings: readonly string[]) => printWarnings(ctx, { Warnings });
      await forEach(ctx, names, async (name) => {
        await client.volumes.remove(name, { force, onWarnings, ...defined({ node }) });
        ctx.stdout.write(`${name}\n`);
      });
    });
}

async function describeLosses(client: Client, node: string, names: readonly string[]): Promise<readonly string[]> {
  const { ID } = await client.nodes.inspect(node);
  const { Volumes } = await client.volumes.list(undefined, true);
  return (Volumes ?? []).flatMap(({ Name, Status, Driver, Options }) => {
    const copy = Status?.Nodes?.find(({ NodeID }) => NodeID === ID);
    const isRemote = Driver !== 'local' || Object.keys(Options ?? {}).length > 0;
    if (!names.includes(Name) || copy === undefined || isRemote) return [];
    const others = (Status?.Nodes ?? [])
      .filter((other) => other !== copy)
      .map((other) => `${other.Node} has ${describeKind(other)}`);
    return `volume "${Name}" on node ${copy.Node} is ${describeKind(copy)}; ${others.join('; ') || 'there is no other'}`;
  });
}

function describeKind(copy: ApiVolumeOnNode): string {
  const size = formatSize(copy);
  if (copy.Mark !== undefined) return `the ${copy.Mark} copy (${size})`;
  return copy.Claim === undefined
    ? `a copy that is no task's own (${size})`
    : `the current copy of ${claimText(copy)} (${size})`;
}
