import type { Client } from '../../client/index.ts';
import type { NodeForecast } from '../../model/messages/explain.ts';
import type { NodeSpec } from '../../model/spec.ts';
import { retryOnConflict } from '../conflict.ts';
import type { Context } from '../context.ts';
import { printWarnings } from '../output/warnings.ts';

/** Warns of what a change of the node `name` does to its tasks and their volumes. */
export function warnOfChange(ctx: Context, name: string, { Warnings = [], Moving = [] }: Partial<NodeForecast>): void {
  const moves = `the volumes of ${Moving.join(', ')} move to other nodes: keep ${name} running until they have`;
  printWarnings(ctx, { Warnings: Moving.length === 0 ? Warnings : [...Warnings, moves] });
}

/**
 * Reads a node, changes its spec and writes it back. Managers also write nodes, so it tries again
 * after a conflict. Returns false when `change` returned no change.
 */
export async function changeNode(
  client: Client,
  id: string,
  change: (spec: NodeSpec) => NodeSpec | undefined,
): Promise<boolean> {
  return retryOnConflict(async () => {
    const node = await client.nodes.inspect(id);
    const spec = change({ ...node.Spec, Labels: node.Spec.Labels ?? {} });
    if (spec === undefined) return false;
    await client.nodes.update(node.ID, node.Version.Index, spec);
    return true;
  });
}
