import { type Client, formatAddress } from '../../client/index.ts';
import { invalid } from '../../lib/errors.ts';

/**
 * Resolves the name `self` to the id of the node at the client's first address. Other names pass
 * unchanged.
 */
export async function resolveNode(client: Client, name: string): Promise<string> {
  if (name !== 'self') return name;
  const id = (await client.info({ warnings: false })).Swarm.NodeID;
  if (client.address !== client.addresses[0])
    throw invalid(
      `"self" is the node of the first address, but ${formatAddress(client.address)} has answered: use the node's name`,
    );
  // Outside a cluster this request fails with the right explanation.
  if (id === '') await client.nodes.list();
  return id;
}
