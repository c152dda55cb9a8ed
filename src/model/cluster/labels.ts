/** Cluster labels for settings that Docker's spec has no field for. */

import { defaultClusterNetwork } from '../networks/network.ts';
import type { ClusterNetwork } from '../objects.ts';
import { type Cluster } from '../objects.ts';
import type { Labels } from '../spec.ts';
import { choice, duration, label, list } from '../values/label.ts';

/** How long a node may be silent before it counts as down. Absent: three heartbeats. */
export const nodeGraceLabel = label('tscluster.node-grace', duration('10m'), undefined);

/** How long the tasks of many nodes that fell silent together stay in place. `0` = no brake. */
export const failoverBrakeLabel = label('tscluster.failover-brake', duration('24h'), 30_000);

/** How long after expiry a node's certificate can be renewed without readmission. `0` = never. */
export const certGraceLabel = label('tscluster.cert-grace', duration(), 90 * 24 * 3600_000);

/** How long nodes keep the logs of dropped tasks, and the requests of routes. `0` = not at all. */
export const logRetentionLabel = label('tscluster.log-retention', duration('168h'), 7 * 24 * 3600_000);

/** Which services the leader rebalances by itself: all, those with a health check, or none. */
export const rebalanceLabel = label<string | undefined>(
  'tscluster.rebalance',
  choice('auto', 'checked', 'off'),
  undefined,
);

export function rebalanceMode(cluster: Cluster | undefined): string {
  return rebalanceLabel.read(cluster?.spec.Labels) ?? (cluster?.rebalances === true ? 'checked' : 'off');
}

/**
 * More address pools, as CIDR blocks separated by commas. Subnets come from them once the cluster's
 * first pools are used up.
 */
export const addressPoolsLabel = 'tscluster.addr-pools';
/** The most pools that the label may list. */
export const addressPoolsMax = 64;

/** Reads the label's pools as they are written. The control API checks that they are blocks. */
export const addedAddressPools = label(addressPoolsLabel, list(String), []).read;

/** The cluster's address plan, including pools added after `init`. */
export function clusterNetworkOf(
  cluster: { readonly network?: ClusterNetwork; readonly spec: { readonly Labels: Labels } } | undefined,
): ClusterNetwork {
  const network = cluster?.network ?? defaultClusterNetwork;
  const added = addedAddressPools(cluster?.spec.Labels).filter((pool) => !network.addressPools.includes(pool));
  return added.length === 0 ? network : { ...network, addressPools: [...network.addressPools, ...added] };
}
