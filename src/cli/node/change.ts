import type { Client } from '../../client/index.ts';
import type { NodeSpec } from '../../model/spec.ts';
import { retryOnConflict } from '../conflict.ts';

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
