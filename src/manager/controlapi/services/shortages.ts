/**
 * Foresees what the allocator will lack for a service. The allocator decides only after the request
 * has been answered, so its refusal would not reach the person who deploys.
 */

import { clusterNetworkOf } from '../../../model/cluster/labels.ts';
import { replicasOf } from '../../../model/defaults.ts';
import { Ring } from '../../../model/networks/address-ring.ts';
import { dynamicPorts, networksOf } from '../../../model/networks/network.ts';
import type { Network, NetworkSubnet, Service } from '../../../model/objects.ts';
import { isJobSpec } from '../../../model/services/job.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import { constraintsMatch } from '../../../model/values/constraint.ts';
import { addressAt, parseBlock } from '../../../model/values/ip.ts';
import { publishMode } from '../../../model/values/ports.ts';
import type { ClusterView } from '../../../model/view.ts';

/**
 * Lists warnings about the addresses and ports that the service will lack. A lack is no error,
 * because tasks wait for addresses, and start when some are free.
 */
export function shortages(view: ClusterView, spec: ServiceSpec): string[] {
  const networks = networksOf(spec.TaskTemplate).flatMap((id) => view.get('network', id) ?? []);
  const found = [...networks.map((network) => addressShortage(view, network, spec)), portShortage(view, spec)];
  return found.filter((text) => text !== undefined).map((text) => `service ${spec.Name} cannot start in full: ${text}`);
}

function addressShortage(view: ClusterView, network: Network, spec: ServiceSpec): string | undefined {
  const { Name, Driver } = network.spec;
  const error = network.allocation === undefined ? (network.allocationError ?? poolShortage(view, network)) : undefined;
  if (error !== undefined) return `network ${Name} has no subnet: ${error}`;
  const capacity = capacityOf(view, network);
  const needs = (one: ServiceSpec) =>
    tasksOf(view, one) + Number(Driver === 'overlay' && one.EndpointSpec?.Mode !== 'dnsrr');
  const needed = together(spec, view.servicesUsingNetwork(network.id)).reduce((sum, one) => sum + needs(one), 0);
  if (needed <= capacity) return undefined;
  return `network ${Name} has ${capacity} addresses, and its tasks and virtual IPs need ${needed}: run fewer tasks on it, or use a network with a larger subnet`;
}

/**
 * Counts the IPv4 addresses that the network can give out. Without an allocation the count comes
 * from the spec: a stack creates its services right after their network, perhaps before the
 * allocator has seen the network.
 */
function capacityOf(view: ClusterView, network: Network): number {
  const rings = (network.allocation?.subnets ?? askedSubnets(network)).map((subnet) => new Ring(subnet));
  // The network will get a subnet from the pools. Its first address, its last and its gateway are
  // not available.
  if (rings.length === 0) return 2 ** (32 - clusterNetworkOf(view.cluster()).subnetSize) - 3;
  return rings.reduce((sum, ring) => sum + (ring.family === 4 ? ring.capacity : 0), 0);
}

/**
 * Lists the IPv4 subnets that the network's spec asks for. A network without one gets a subnet from
 * the pools.
 */
function askedSubnets({ spec }: Network): NetworkSubnet[] {
  return (spec.IPAM?.Config ?? []).flatMap(
    ({ Subnet: subnet = '', IPRange: range, Gateway: gateway, AuxiliaryAddresses }) => {
      const block = parseBlock(subnet);
      if (block?.family !== 4) return [];
      const reserved = Object.values(AuxiliaryAddresses ?? {});
      return { subnet, reserved, gateway: gateway || addressAt(block, 1n), ...(range ? { range } : {}) };
    },
  );
}

function poolShortage(view: ClusterView, network: Network): string | undefined {
  if (askedSubnets(network).length > 0) return undefined;
  const { addressPools, subnetSize } = clusterNetworkOf(view.cluster());
  const slots = (pool: string) => 2 ** Math.max(0, subnetSize - (parseBlock(pool)?.prefix ?? 0));
  const served = [...view.list('network')].filter((other) => askedSubnets(other).length === 0);
  const place = served.findIndex(({ id }) => id === network.id);
  if (place < addressPools.reduce((sum, pool) => sum + slots(pool), 0)) return undefined;
  return 'address pools are exhausted: remove networks, give the network a subnet of its own, or add a pool';
}

/**
 * Counts the service's tasks that need an address for good. A job counts as 0, because its tasks
 * end and give their addresses back.
 */
function tasksOf(view: ClusterView, spec: ServiceSpec): number {
  if (spec.Mode.Global === undefined) return isJobSpec(spec) ? 0 : replicasOf(spec);
  const { Constraints } = spec.TaskTemplate.Placement ?? {};
  const ready = [...view.list('node')].filter(
    (node) => node.status.state === 'ready' && node.spec.Availability === 'active',
  );
  return ready.filter((node) => constraintsMatch(Constraints, node)).length;
}

function portShortage(view: ClusterView, spec: ServiceSpec): string | undefined {
  const { first, last } = dynamicPorts;
  const ingress = (one: ServiceSpec) =>
    (one.EndpointSpec?.Ports ?? []).filter((port) => publishMode(port) === 'ingress');
  const protocols = new Set(
    ingress(spec)
      .filter((port) => !port.PublishedPort)
      .map((port) => port.Protocol || 'tcp'),
  );
  if (protocols.size === 0) return undefined;
  const inRange = together(spec, view.list('service'))
    .flatMap(ingress)
    .filter(({ PublishedPort: port }) => !port || (port >= first && port <= last));
  const isFull = (protocol: string) =>
    inRange.filter((port) => (port.Protocol || 'tcp') === protocol).length > last - first + 1;
  return [...protocols].some(isFull)
    ? `no port among ${first}-${last} is free: choose its published ports yourself`
    : undefined;
}

/** Lists the specs of the services, with `spec` in place of the stored spec of the same name. */
function together(spec: ServiceSpec, services: Iterable<Service>): ServiceSpec[] {
  return [spec, ...[...services].map((service) => service.spec).filter(({ Name }) => Name !== spec.Name)];
}
