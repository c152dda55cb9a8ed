/** The order in which a container gets its links, and therefore their indexes. */
import type { NetworkRecord } from '../../../model/networks/network.ts';
import type { SandboxRecord } from '../parts.ts';

/**
 * Starts `work` for each network, and returns the promises by id. Networks that share one of the
 * sandboxes take turns in the order of their names, as a stack lists them. One order holds for all
 * sandboxes, because a network makes the links of all its containers at once.
 */
export function startInLinkOrder(
  networks: readonly NetworkRecord[],
  sandboxes: readonly SandboxRecord[],
  work: (network: NetworkRecord) => Promise<void>,
): ReadonlyMap<string, Promise<void>> {
  const started = new Map<string, Promise<void>>();
  const shared = sandboxes
    .map(({ attachments }) => attachments.map(({ networkId }) => networkId))
    .filter((ids) => ids.length > 1);
  for (const network of networks.toSorted((a, b) => (a.name < b.name ? -1 : 1))) {
    const neighbours = new Set(shared.filter((ids) => ids.includes(network.id)).flat());
    const earlier = Promise.allSettled([...neighbours].flatMap((id) => started.get(id) ?? []));
    started.set(
      network.id,
      earlier.then(() => work(network)),
    );
  }
  return started;
}
