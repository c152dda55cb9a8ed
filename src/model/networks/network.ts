/**
 * The network records that a node needs. The leader computes them from the store
 * (`manager/dispatcher/network`). It sends all of them when a session begins, and then the changes.
 * The node applies them to its kernel and its DNS, and acknowledges the version.
 */

import type { ClusterNetwork, NetworkAddresses, NetworkKey, NetworkSubnet, NodeNetwork, Task } from '../objects.ts';
import type { SiteRecord, TrustRecord } from '../routes/proxy.ts';
import type { Route } from '../routes/route.ts';
import type { EndpointSpec, Labels, TaskSpec } from '../spec.ts';
import { addressAt, parseBlock } from '../values/ip.ts';
import { isEncrypted } from '../values/network-options.ts';
import { type IngressPort, publishMode } from '../values/ports.ts';
import type { ClusterView } from '../view.ts';
import type { DataPathOrder } from './data-path.ts';

/** This node's own addresses, and the settings that all nodes share. */
export interface SelfRecord extends NodeNetwork {
  readonly nodeId: string;
  /** The address at which other nodes reach this one. Its VXLAN packets come from there. */
  readonly underlay: string;
  /** The port for other nodes, if this one is a manager. Containers cannot reach it. */
  readonly managerPort?: number;
  readonly dataPathPort: number;
  readonly gatewayPools: readonly string[];
  readonly ingressPool: string;
  /** Absent: the data path is plain. */
  readonly tunnel?: DataPathOrder;
}

/**
 * Another node of the cluster, up or down. It may send VXLAN packets, and its containers have
 * gateway addresses in its subnet.
 */
export interface PeerRecord extends NodeNetwork {
  readonly nodeId: string;
  readonly underlay: string;
  /** The peer's advertised address, if its data path uses another one. */
  readonly advertised?: string;
  readonly managerPort?: number;
  /** The node counts as down. Connections to its tasks are closed at once. */
  readonly down?: boolean;
  /** The peer's public WireGuard key. */
  readonly tunnelKey?: string;
}

/** A network that a task of this node is on. */
export interface NetworkRecord {
  readonly id: string;
  readonly name: string;
  readonly driver: 'overlay' | 'macvlan' | 'ipvlan';
  /** The VXLAN id, or 0 for drivers without one. */
  readonly vni: number;
  readonly subnets: readonly NetworkSubnet[];
  /** No connections to or from outside the network. */
  readonly internal: boolean;
  /** Docker's driver options, e.g. `com.docker.network.driver.mtu`, `parent`. */
  readonly options: Labels;
  /**
   * The keys that all encrypted networks share. The node encrypts with the first key and accepts
   * all. Absent: not known yet.
   */
  readonly keys?: readonly NetworkKey[];
}

/**
 * A task that is assigned to a node and has not ended. Nodes get the tasks on their networks, and
 * the active ones of services with published ports or routes.
 */
export interface TaskRecord {
  readonly taskId: string;
  readonly nodeId: string;
  readonly serviceId: string;
  /**
   * The task's DNS names besides those of its service: container id (the task id's first 12
   * characters), `NAME.SLOT.ID`, hostname.
   */
  readonly names: readonly string[];
  readonly attachments: readonly NetworkAddresses[];
  /** Equal for the active tasks of one release of its service. */
  readonly release?: string;
  /** The task's address in its node's gateway subnet, once known. */
  readonly gateway?: string;
  /**
   * The task runs, is healthy, and should run. Only then the names of its service, virtual IPs and
   * published ports lead to it.
   */
  readonly active: boolean;
  /**
   * The task is on its way to being active. Its own names resolve, so that it can join its peers.
   */
  readonly starting?: boolean;
  /**
   * Ports that the task's slot had open and that the task refuses. Clients therefore prefer the
   * other tasks.
   */
  readonly owedPorts?: readonly number[];
  /** Absent: the task is reached on the ports of its service. */
  readonly ownPorts?: OwnPorts;
}

/** Where a task of an earlier release is reached, if a later one has changed a port. */
export interface OwnPorts {
  /** The routes that differ, by `routeAddress`. */
  readonly routes: Readonly<Record<string, Required<Pick<Route, 'port' | 'protocol'>>>>;
  /** Replaces the service's `routedPorts`. */
  readonly routedPorts: readonly number[];
  /** The ingress ports whose target differs. */
  readonly ports: readonly IngressPort[];
}

/** Returns the port of the task to which an ingress port of its service leads. */
export function findTarget({ ownPorts }: Pick<TaskRecord, 'ownPorts'>, port: IngressPort): number {
  const isSame = ({ protocol, published, hostIp }: IngressPort): boolean =>
    protocol === port.protocol && published === port.published && hostIp === port.hostIp;
  return (ownPorts?.ports.find(isSame) ?? port).target;
}

/**
 * Lists the tasks to which the names and published ports of their services lead: those that serve,
 * or all active ones of a service in which none does.
 */
export function listBackends<T extends Pick<TaskRecord, 'serviceId' | 'active' | 'owedPorts'>>(
  tasks: Iterable<T>,
): readonly T[] {
  const active = [...tasks].filter((task) => task.active);
  const serves = ({ owedPorts = [] }: T) => owedPorts.length === 0;
  if (active.every(serves)) return active;
  const served = new Set(active.filter(serves).map(({ serviceId }) => serviceId));
  return active.filter((task) => serves(task) || !served.has(task.serviceId));
}

export interface ServiceRecord {
  readonly id: string;
  readonly name: string;
  /** The stack whose names its tasks find first. A one-off has that of its original. */
  readonly stack?: string;
  readonly mode: 'vip' | 'dnsrr';
  /** The service's networks, with its virtual IPs (none for `dnsrr`) and aliases. */
  readonly networks: readonly ServiceNetwork[];
  /** Ingress ports. Host-mode ports belong to tasks. */
  readonly ports: readonly IngressPort[];
  /** The ports of its containers to which routes lead, and its changed targets. Absent: none. */
  readonly routedPorts?: readonly number[];
}

export interface ServiceNetwork extends NetworkAddresses {
  readonly aliases: readonly string[];
  /** Further aliases, which only the tasks of its stack see. Absent: none. */
  readonly privateAliases?: readonly string[];
}

/** All records that a node has received, merged. */
export interface NetworkState {
  readonly version: number;
  /** Absent until the allocator has assigned this node its addresses. */
  readonly self?: SelfRecord;
  readonly peers: ReadonlyMap<string, PeerRecord>;
  readonly networks: ReadonlyMap<string, NetworkRecord>;
  readonly tasks: ReadonlyMap<string, TaskRecord>;
  readonly services: ReadonlyMap<string, ServiceRecord>;
  /** By host. Absent unless this is a proxy node and a route exists. */
  readonly sites?: ReadonlyMap<string, SiteRecord>;
  readonly trust?: TrustRecord;
}

/** What a manager's own copy of the store adds to the records on its disk. */
export interface ProxyRecords {
  readonly sites: readonly SiteRecord[];
  readonly trust: TrustRecord;
  /**
   * The manager's own routed tasks. An orderly shutdown has taken them out of the records, but they
   * start again.
   */
  readonly tasks: readonly TaskRecord[];
}

export const emptyNetworkState: NetworkState = {
  version: 0,
  peers: new Map(),
  networks: new Map(),
  tasks: new Map(),
  services: new Map(),
};

/** A full set replaces the node's records. An incremental one changes version `appliesTo`. */
export interface NetworkSet {
  readonly kind: 'full' | 'incremental';
  readonly appliesTo: number;
  readonly resultsIn: number;
  readonly self?: SelfRecord;
  readonly peers: readonly PeerRecord[];
  readonly removedPeers: readonly string[];
  readonly networks: readonly NetworkRecord[];
  readonly removedNetworks: readonly string[];
  readonly tasks: readonly TaskRecord[];
  readonly removedTasks: readonly string[];
  readonly services: readonly ServiceRecord[];
  readonly removedServices: readonly string[];
  /** This field and the next two go to proxy nodes only. */
  readonly sites?: readonly SiteRecord[];
  readonly removedSites?: readonly string[];
  readonly trust?: TrustRecord;
  /**
   * More parts of this set follow, with the same kind and versions. The node applies them together.
   */
  readonly more?: boolean;
}

export const defaultClusterNetwork: ClusterNetwork = {
  addressPools: ['10.0.0.0/8'],
  subnetSize: 24,
  dataPathPort: 4789,
  gatewayPools: ['10.248.0.0/14'],
  ingressPool: '10.255.0.0/16',
};

/**
 * The address at which every node, and every container, reaches published ports. It is the first
 * one of the pool, which no node gets.
 */
export function publishedAddress(ingressPool: string): string {
  const block = parseBlock(ingressPool);
  if (block === undefined) throw new RangeError(`invalid ingress pool "${ingressPool}"`);
  return addressAt(block, 0n);
}

/** VXLAN id of the ingress network. Those of overlay networks follow it. */
export const ingressVni = 4096;
/**
 * Returns the UDP port of encrypted networks. Between hosts, its traffic travels only inside ESP
 * packets.
 */
export function encryptedPort({ dataPathPort }: Pick<SelfRecord, 'dataPathPort'>): number {
  return dataPathPort + 1;
}

/** Published ports that are chosen automatically (moby, swarmkit: portAllocator). */
export const dynamicPorts = { first: 30_000, last: 32_767 } as const;
/**
 * How long a freed address stays unused. Connection tracking, TIME_WAIT and resolvers remember it.
 */
export const quarantineMs = 60_000;

/** Networks that exist on every node and are not objects of the store. */
export const pseudoNetworks = ['host', 'none', 'bridge'] as const;
export type PseudoNetwork = (typeof pseudoNetworks)[number];

export function isPseudoNetwork(target: string): target is PseudoNetwork {
  return (pseudoNetworks as readonly string[]).includes(target);
}

/** Lists the ids of the store's networks that a task of this spec is on. */
export function networksOf(spec: TaskSpec): readonly string[] {
  return (spec.Networks ?? []).map((network) => network.Target).filter((target) => !isPseudoNetwork(target));
}

/** Returns a task's field `encrypted`, which is set if the spec is on an encrypted network. */
export function encryptionOf(spec: TaskSpec, view: Pick<ClusterView, 'get'>): Pick<Task, 'encrypted'> {
  const isNeeded = networksOf(spec).some((id) => isEncrypted(view.get('network', id)?.spec.Options));
  return isNeeded ? { encrypted: true } : {};
}

/** True when a task must wait for the allocator: for addresses or for a published port. */
export function needsAllocation(spec: TaskSpec, endpoint: EndpointSpec | undefined): boolean {
  return networksOf(spec).length > 0 || hasIngressPorts(endpoint);
}

export function hasIngressPorts(endpoint: EndpointSpec | undefined): boolean {
  return (endpoint?.Ports ?? []).some((port) => publishMode(port) === 'ingress');
}
