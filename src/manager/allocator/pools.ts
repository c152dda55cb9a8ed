/**
 * The addresses, ports and ids in use. A new leader builds the pools from the store, and change
 * events keep them current. The pools also tell the backlog about unallocated objects and released
 * resources.
 */
import { clusterNetworkOf } from '../../model/cluster/labels.ts';
import { quarantineMs } from '../../model/networks/network.ts';
import { listResting } from '../../model/networks/resting.ts';
import type { Cluster, Network, NetworkAddresses, Node, NodeNetwork, Service, Task } from '../../model/objects.ts';
import { isTerminal } from '../../model/task-state.ts';
import { withoutPrefix } from '../../model/values/ip.ts';
import { publishMode } from '../../model/values/ports.ts';
import type { ChangeEvent, ClusterView } from '../../model/view.ts';
import { AddressPool } from './address-pool.ts';
import { type Backlog, causes, type Kind } from './backlog.ts';
import { isWaiting, keyOf } from './decisions.ts';
import { isAllocated } from './endpoint.ts';
import { NetworkPool } from './network-pool.ts';
import { NodeNetworkPool } from './node-network-pool.ts';
import { PortPool } from './port-pool.ts';

export class Pools {
  readonly addresses: AddressPool;
  readonly ports: PortPool;
  readonly networks = new NetworkPool();
  readonly nodeNetworks: NodeNetworkPool;
  readonly #view: ClusterView;
  readonly #backlog: Backlog;
  readonly #now: () => number;

  constructor(view: ClusterView, backlog: Backlog, now: () => number) {
    this.#view = view;
    this.#backlog = backlog;
    this.#now = now;
    this.addresses = new AddressPool((networkId) => backlog.change(causes.network(networkId)));
    this.ports = new PortPool(() => backlog.change(causes.ports));
    this.nodeNetworks = new NodeNetworkPool(clusterNetworkOf(view.cluster()));
  }

  /**
   * Loads the store, yielding after each object; `record` may be called in between. The newest
   * objects load last, so allocation resumes after their addresses.
   */
  *build(): Generator<undefined, void> {
    this.#recordCluster(undefined, this.#view.cluster());
    for (const table of ['network', 'node', 'service', 'task'] as const) {
      for (const id of Array.from(this.#view.list(table), (object) => object.id)) {
        this.#add(table, id);
        yield;
      }
    }
  }

  record(event: ChangeEvent): void {
    switch (event.table) {
      case 'cluster':
        return this.#recordCluster(event.before, event.after);
      case 'network':
        return this.#recordNetwork(event.before, event.after);
      case 'node':
        return this.#recordNode(event.before, event.after);
      case 'service':
        return this.#recordService(event.before, event.after);
      case 'task':
        return this.#recordTask(event.before, event.after);
      default:
        return; // other tables have no addresses
    }
  }

  /** Releases everything whose quarantine has expired. */
  expire(now: number): void {
    this.addresses.expire(now);
    if (this.networks.expire(now)) this.#backlog.retry('network');
    if (this.nodeNetworks.expire(now)) this.#backlog.retry('node');
  }

  /** The next quarantine expiry in a pool that has waiters. */
  get nextDue(): number | undefined {
    const due = [
      this.#backlog.hasWaiters ? this.addresses.nextDue : undefined,
      this.#backlog.hasUnserved('network') ? this.networks.nextDue : undefined,
      this.#backlog.hasUnserved('node') ? this.nodeNetworks.nextDue : undefined,
    ].filter((at) => at !== undefined);
    return due.length === 0 ? undefined : Math.min(...due);
  }

  #add(table: Kind, id: string): void {
    const after = this.#view.get(table, id);
    if (after === undefined) return;
    this.record({ table, after } as ChangeEvent);
    if (table === 'service') this.addresses.advance((after as Service).endpoint?.vips ?? []);
    else if (table === 'task') this.addresses.advance((after as Task).attachments ?? []);
  }

  #recordCluster(before: Cluster | undefined, after: Cluster | undefined): void {
    const pools = (cluster: Cluster | undefined) => clusterNetworkOf(cluster).addressPools.join();
    if (pools(before) !== pools(after)) this.#backlog.retry('network');
    if (before?.restingPlaces === after?.restingPlaces) return;
    for (const [nodeId, { until, ...network }] of Object.entries(after?.restingPlaces ?? {})) {
      if (before?.restingPlaces?.[nodeId]?.until !== until) this.#quarantineNodeNetwork(nodeId, network, until);
    }
  }

  #recordNetwork(before: Network | undefined, after: Network | undefined): void {
    if (after === undefined) {
      if (before !== undefined) this.#removeNetwork(before.id);
      return;
    }
    if (after.allocation === undefined) {
      this.#backlog.add('network', after.id);
    } else {
      this.networks.reserve(after.id, after.allocation);
      this.addresses.addNetwork(after, after.allocation);
    }
    if (before?.allocationError !== after.allocationError) this.#backlog.change(causes.network(after.id));
    const known = new Map(listResting(before));
    for (const [address, until] of listResting(after)) {
      if (known.get(address) !== until) this.#quarantine({ networkId: after.id, addresses: [address] }, until);
    }
  }

  #removeNetwork(id: string): void {
    this.networks.remove(id, this.#now());
    this.addresses.removeNetwork(id);
    this.#backlog.remove('network', id);
    this.#backlog.change(causes.network(id));
    this.#backlog.retry('network');
  }

  #recordNode(before: Node | undefined, after: Node | undefined): void {
    if (after === undefined) {
      if (before === undefined) return;
      this.#backlog.remove('node', before.id);
      if (before.network !== undefined)
        this.#quarantineNodeNetwork(before.id, before.network, this.#now() + quarantineMs);
      this.nodeNetworks.release(before.id);
      return this.#backlog.retry('node');
    }
    if (after.network === undefined) {
      if (!this.#backlog.isUnserved('node', after.id)) this.#backlog.add('node', after.id);
    } else {
      this.nodeNetworks.reserve(after.id, after.network);
      this.#backlog.remove('node', after.id);
    }
  }

  #recordService(before: Service | undefined, after: Service | undefined): void {
    const id = after?.id ?? before?.id ?? '';
    const owner = keyOf({ table: 'service', id });
    if (after === undefined) {
      for (const vip of before?.endpoint?.vips ?? []) this.#quarantine(vip, this.#now() + quarantineMs);
      this.addresses.release(owner);
      this.ports.release(owner);
      return this.#backlog.remove('service', id);
    }
    this.addresses.reserve(owner, after.endpoint?.vips ?? []);
    this.ports.reserve(owner, id, portsOf(after));
    const isSame = before?.endpoint === after.endpoint && before?.endpointError === after.endpointError;
    const isRevised = before?.spec !== after.spec || before.specVersion !== after.specVersion;
    if (!isSame || isRevised) this.#backlog.change(causes.service(id));
    if (isAllocated(after, (networkId) => this.#view.get('network', networkId))) this.#backlog.remove('service', id);
    else if (isRevised) this.#backlog.add('service', id);
  }

  #recordTask(before: Task | undefined, after: Task | undefined): void {
    const id = after?.id ?? before?.id ?? '';
    this.#reserveForTask(before, after);
    if (after !== undefined && isWaiting(after)) {
      if (before === undefined) this.#backlog.add('task', id);
    } else if (before === undefined || isWaiting(before)) {
      this.#backlog.remove('task', id);
    }
  }

  /** Reserves a task's addresses until the task terminates, and then quarantines them. */
  #reserveForTask(before: Task | undefined, after: Task | undefined): void {
    const task = after ?? before;
    if (task?.attachments === undefined) return;
    const owner = keyOf({ table: 'task', id: task.id });
    const ended = isTerminal(task.status.state);
    if (!ended && before !== undefined && before.attachments === after?.attachments) return;
    if (after !== undefined && !ended) return this.addresses.reserve(owner, task.attachments);
    // An ended task is written again, as when its slot is removed. That starts no new quarantine.
    const until = (ended ? (task.endedAt ?? task.meta.updatedAt) : this.#now()) + quarantineMs;
    if (until > this.#now()) this.addresses.reserve(owner, task.attachments, until);
    else this.addresses.release(owner);
  }

  #quarantine({ networkId, addresses }: NetworkAddresses, until: number): void {
    for (const address of addresses) {
      const owner = `quarantine/${networkId}/${withoutPrefix(address)}`;
      if (until > this.#now()) this.addresses.reserve(owner, [{ networkId, addresses: [address] }], until);
    }
  }

  #quarantineNodeNetwork(nodeId: string, network: NodeNetwork, until: number): void {
    if (until > this.#now()) this.nodeNetworks.reserve(`quarantine/${nodeId}`, network, until);
  }
}

/** Lists the service's allocated ports, and the host-mode ports of its spec. */
function portsOf({ spec, endpoint }: Service) {
  const hostPorts = (spec.EndpointSpec?.Ports ?? []).filter((port) => publishMode(port) === 'host');
  return [...(endpoint?.ports ?? []), ...hostPorts];
}
