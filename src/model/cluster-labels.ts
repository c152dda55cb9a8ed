/** Cluster labels for settings that Docker's spec has no field for. */
import { durationLabel } from './duration-label.ts';
import { defaultClusterNetwork } from './network.ts';
import type { ClusterNetwork } from './objects.ts';
import type { Labels } from './spec.ts';

/** How long a node may be silent before it counts as down. Absent: three heartbeats. */
export const nodeGraceLabel = durationLabel('tscluster.node-grace', '10m');

export function nodeGraceMs(labels: Labels | undefined): number | undefined {
  return nodeGraceLabel.read(labels);
}

/** How long the tasks of many nodes that fell silent together stay in place. `0` = no brake. */
export const failoverBrakeLabel = durationLabel('tscluster.failover-brake', '24h');
const failoverBrakeDefaultMs = 30_000;

export function failoverBrakeMs(labels: Labels | undefined): number {
  return failoverBrakeLabel.read(labels) ?? failoverBrakeDefaultMs;
}

/** How long after expiry a node's certificate can be renewed without readmission. `0` = never. */
export const certGraceLabel = durationLabel('tscluster.cert-grace');
const certGraceDefaultMs = 90 * 24 * 3600_000;

export function certGraceMs(labels: Labels | undefined): number {
  return certGraceLabel.read(labels) ?? certGraceDefaultMs;
}

/**
 * More address pools, as CIDR blocks separated by commas. Subnets come from them once the cluster's
 * first pools are used up.
 */
export const addressPoolsLabel = 'tscluster.addr-pools';
/** Pools in the label. */
export const addressPoolsMax = 64;

/** The label's pools as they are written. The control API checks that they are blocks. */
export function addedAddressPools(labels: Labels = {}): readonly string[] {
  const text = Object.hasOwn(labels, addressPoolsLabel) ? labels[addressPoolsLabel] : undefined;
  return (text ?? '')
    .split(',')
    .map((pool) => pool.trim())
    .filter((pool) => pool !== '');
}

/** The cluster's address plan, including pools added after `init`. */
export function clusterNetworkOf(
  cluster: { readonly network?: ClusterNetwork; readonly spec: { readonly Labels: Labels } } | undefined,
): ClusterNetwork {
  const network = cluster?.network ?? defaultClusterNetwork;
  const added = addedAddressPools(cluster?.spec.Labels).filter((pool) => !network.addressPools.includes(pool));
  return added.length === 0 ? network : { ...network, addressPools: [...network.addressPools, ...added] };
}
