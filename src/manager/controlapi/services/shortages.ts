/**
 * Foresees what the allocator and the nodes will lack for a service. They decide only after the
 * request has been answered, so their refusal would not reach the person who deploys.
 */

import { plural } from '../../../lib/text.ts';
import { clusterNetworkOf } from '../../../model/cluster/labels.ts';
import { replicasOf } from '../../../model/defaults.ts';
import { sameSpec } from '../../../model/equal.ts';
import { Ring } from '../../../model/networks/address-ring.ts';
import { dynamicPorts, isPseudoNetwork, networksOf } from '../../../model/networks/network.ts';
import type { Network, NetworkSubnet, Service } from '../../../model/objects.ts';
import { isJobSpec } from '../../../model/services/job.ts';
import { isStopped } from '../../../model/services/stopped.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import { constraintsMatch } from '../../../model/values/constraint.ts';
import { addressAt, parseBlock } from '../../../model/values/ip.ts';
import { publishMode } from '../../../model/values/ports.ts';
import type { ClusterView } from '../../../model/view.ts';

/** A node's /24 without its first address, its last and the node's own. */
const containersMax = 253;

/** How much of one resource all services need together. */
interface Sum {
  readonly count: (spec: ServiceSpec) => number;
  total: number;
}

/**
 * Finds the addresses and ports that services will lack. A lack is no error, because tasks wait for
 * addresses, and start when some are free. Each sum is made once, and then follows `noteChange`, so
 * that a plan does not add up all services for each of them.
 */
export class Shortages {
  readonly #view: ClusterView;
  readonly #sums = new Map<string, Sum>();

  constructor(view: ClusterView) {
    this.#view = view;
  }

  /** Call it for each service that has been written since the first `list`. */
  noteChange(before: ServiceSpec | undefined, after: ServiceSpec): void {
    for (const sum of this.#sums.values()) sum.total += sum.count(after) - (before ? sum.count(before) : 0);
  }

  /** Lists the warnings for a spec, which takes the place of the stored one of its name. */
  list(spec: ServiceSpec): string[] {
    const networks = networksOf(spec.TaskTemplate).flatMap((id) => this.#view.get('network', id) ?? []);
    return [
      ...networks.map((one) => this.#findAddressShortage(one, spec)),
      this.#findNodeShortage(spec),
      this.#findPortShortage(spec),
    ]
      .filter((text) => text !== undefined)
      .map((text) => `service ${spec.Name} cannot start in full: ${text}`);
  }

  #findAddressShortage(network: Network, spec: ServiceSpec): string | undefined {
    const view = this.#view;
    const { Name, Driver } = network.spec;
    const error =
      network.allocation === undefined ? (network.allocationError ?? poolShortage(view, network)) : undefined;
    if (error !== undefined) return `network ${Name} has no subnet: ${error}`;
    const capacity = capacityOf(view, network);
    const count = (one: ServiceSpec): number =>
      one.TaskTemplate.Networks?.some(({ Target }) => Target === network.id)
        ? tasksOf(view, one) + Number(Driver === 'overlay' && one.EndpointSpec?.Mode !== 'dnsrr')
        : 0;
    const needed = this.#sum(`network ${network.id}`, count, spec, () => view.servicesUsingNetwork(network.id));
    if (needed <= capacity) return undefined;
    return `network ${Name} has ${capacity} addresses, and its tasks and virtual IPs need ${needed}: run fewer tasks on it, or use a network with a larger subnet`;
  }

  #findNodeShortage(spec: ServiceSpec): string | undefined {
    const view = this.#view;
    const count = (one: ServiceSpec): number => {
      const tasks = one.TaskTemplate.Networks?.some(({ Target }) => isPseudoNetwork(Target)) ? 0 : tasksOf(view, one);
      return tasks === 0 || isStopped(view.serviceByName(one.Name) ?? {}) ? 0 : tasks;
    };
    if (count(spec) === 0) return undefined;
    const needed = this.#sum('nodes', count, spec, () => view.list('service'));
    let nodeCount = 0;
    for (const {
      status,
      spec: { Availability },
    } of view.list('node')) {
      if (status.state !== 'down' && Availability !== 'drain') nodeCount += 1;
      if (needed <= nodeCount * containersMax) return undefined;
    }
    if (nodeCount === 0) return undefined;
    return `a node has addresses for ${containersMax} containers, and the cluster would have ${needed} on ${plural(nodeCount, 'node')}: run fewer tasks, or add nodes`;
  }

  #findPortShortage(spec: ServiceSpec): string | undefined {
    const { first, last } = dynamicPorts;
    const listIngress = (one: ServiceSpec) =>
      (one.EndpointSpec?.Ports ?? []).filter((port) => publishMode(port) === 'ingress');
    const protocols = new Set(listIngress(spec).flatMap((port) => (port.PublishedPort ? [] : port.Protocol || 'tcp')));
    const isFull = (protocol: string): boolean => {
      const count = (one: ServiceSpec): number =>
        listIngress(one).filter(
          ({ Protocol, PublishedPort: port }) =>
            (Protocol || 'tcp') === protocol && (!port || (port >= first && port <= last)),
        ).length;
      return this.#sum(`ports ${protocol}`, count, spec, () => this.#view.list('service')) > last - first + 1;
    };
    return [...protocols].some(isFull)
      ? `no port among ${first}-${last} is free: choose its published ports yourself`
      : undefined;
  }

  #sum(key: string, count: Sum['count'], spec: ServiceSpec, listUsers: () => Iterable<Service>): number {
    const known = this.#sums.get(key);
    if (known !== undefined) return known.total;
    let total = count(spec);
    for (const other of listUsers()) if (other.spec.Name !== spec.Name) total += count(other.spec);
    this.#sums.set(key, { count, total });
    return total;
  }
}

/**
 * Lists the shortages that one write may bring. An update that asks for the same addresses and
 * ports brings none, and so need not add up all services: Docker's deploy updates each of its own.
 */
export function listNewShortages(view: ClusterView, spec: ServiceSpec, before: ServiceSpec | undefined): string[] {
  const pickNeeds = ({ Mode, EndpointSpec, TaskTemplate: { Networks, Placement } }: ServiceSpec): object => ({
    Mode,
    EndpointSpec,
    Networks,
    Constraints: Placement?.Constraints,
  });
  return before !== undefined && sameSpec(pickNeeds(before), pickNeeds(spec)) ? [] : new Shortages(view).list(spec);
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
