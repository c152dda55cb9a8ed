import type { Client } from '../../client/index.ts';
import { isKind } from '../../lib/errors.ts';
import type { NodeSpec } from '../../model/spec.ts';

const attemptsMax = 5;

/**
 * Reads a node, changes its spec and writes it back. Managers also write nodes, so it tries again
 * after a conflict. Returns false when `change` returned no change.
 */
export async function changeNode(
  client: Client,
  id: string,
  change: (spec: NodeSpec) => NodeSpec | undefined,
): Promise<boolean> {
  for (let attempt = 1; ; attempt++) {
    const node = await client.nodes.inspect(id);
    const spec = change({ ...node.Spec, Labels: node.Spec.Labels ?? {} });
    if (spec === undefined) return false;
    try {
      await client.nodes.update(node.ID, node.Version.Index, spec);
      return true;
    } catch (error) {
      if (!isKind(error, 'conflict') || attempt >= attemptsMax) throw error;
    }
  }
}
