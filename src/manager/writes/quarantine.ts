/**
 * Quarantines released virtual IPs and node subnets before they are reused. The releasing
 * transaction stores the expiry (`resting`, `restingPlaces`), so later leaders honour it.
 */

import { quarantineMs } from '../../model/networks/network.ts';
import { listResting, type Resting, withResting } from '../../model/networks/resting.ts';
import type { NetworkAddresses } from '../../model/objects.ts';
import { withoutPrefix } from '../../model/values/ip.ts';
import type { Transaction } from '../store/port.ts';

/** The most quarantined node subnets. */
const nodesMax = 10_000;

export function quarantineAddresses(tx: Transaction, freed: readonly NetworkAddresses[]): void {
  for (const { networkId, addresses } of freed) {
    const network = tx.get('network', networkId);
    if (network === undefined || addresses.length === 0) continue;
    const still = listResting(network).filter(([, until]) => until > tx.now);
    const added = addresses.map((address): Resting => [withoutPrefix(address), tx.now + quarantineMs]);
    tx.update('network', withResting(network, [...still, ...added]));
  }
}

/**
 * Keeps a node's network addresses from being reused for a while, since the node may still run, cut
 * off from the managers. Call this before the node is removed.
 */
export function quarantineNodeNetwork(tx: Transaction, nodeId: string): void {
  const network = tx.get('node', nodeId)?.network;
  const cluster = tx.cluster();
  if (network === undefined || cluster === undefined) return;
  const { meta: _, restingPlaces = {}, ...draft } = cluster;
  const still = Object.entries(restingPlaces).filter(([id, { until }]) => until > tx.now && id !== nodeId);
  const added = [nodeId, { ...network, until: tx.now + quarantineMs }] as const;
  tx.update('cluster', { ...draft, restingPlaces: Object.fromEntries([...still.slice(1 - nodesMax), added]) });
}
