/**
 * Decides what each object gets. Everything that a decision allocates stays reserved until the
 * outcome of its write is known, so nothing is allocated twice.
 */
import { clusterNetworkOf } from '../../model/cluster/labels.ts';
import { networksOf } from '../../model/networks/network.ts';
import type { NetworkAddresses, Task } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import type { Transaction } from '../store/port.ts';
import { type Backlog, causes } from './backlog.ts';
import { type Decision, isReported, isSettled, isWaiting, keyOf, write } from './decisions.ts';
import {
  type AllocationFailure,
  decideEndpoint,
  type EndpointPools,
  isAllocated,
  needsEndpoint,
  networkFailure,
} from './endpoint.ts';
import { decideNetwork } from './network.ts';
import type { Pools } from './pools.ts';

export class Planner {
  readonly #view: ClusterView;
  readonly #pools: Pools;
  readonly #backlog: Backlog;
  readonly #endpointPools: EndpointPools;
  /** Proposed decisions whose outcome is not known yet. */
  readonly #pending = new Map<string, Decision>();
  /** Decisions of the current batch that changed their object. */
  readonly #written = new Set<Decision>();

  constructor(view: ClusterView, pools: Pools, backlog: Backlog) {
    this.#view = view;
    this.#pools = pools;
    this.#backlog = backlog;
    this.#endpointPools = {
      addresses: pools.addresses,
      ports: pools.ports,
      network: (id) => view.get('network', id),
      service: (id) => view.get('service', id),
    };
  }

  *decideNetworks(): Generator<readonly Decision[], void> {
    for (const id of this.#backlog.take('network')) yield this.#decideNetwork(id);
  }

  /**
   * Decides on nodes, services and tasks. Call `decideNetworks` first, because services and tasks
   * need the subnets of their networks.
   */
  *decideOthers(): Generator<readonly Decision[], void> {
    for (const id of this.#backlog.take('node')) yield this.#decideNode(id);
    for (const id of this.#backlog.take('service')) yield this.#decideService(id);
    for (const id of this.#backlog.take('task')) yield this.#decideTask(id);
  }

  write(tx: Transaction, decision: Decision): void {
    this.#pending.set(keyOf(decision), decision);
    if (write(tx, decision)) this.#written.add(decision);
  }

  /**
   * Finishes a batch. A write with an unknown outcome may still commit, so its reservations stay
   * and the same decisions are proposed again.
   */
  settle(decisions: readonly Decision[], isKnown: boolean): void {
    const isStored = decisions.some((decision) => this.#written.has(decision) && this.#isDone(decision));
    this.#written.clear();
    if (!isKnown) {
      for (const { table, id } of decisions) this.#backlog.add(table, id);
      return;
    }
    // Once a proposal of this batch is in the store, the outcome of all earlier proposals is known.
    for (const decision of isStored ? [...this.#pending.values()] : decisions) this.#end(decision);
  }

  /**
   * Releases the decision's reservations. If the decision was committed, its object has
   * reservations of its own by now.
   */
  #end(decision: Decision): void {
    const { table, id } = decision;
    this.#pending.delete(keyOf(decision));
    this.#pools.addresses.release(ownerOf(decision));
    this.#pools.ports.release(ownerOf(decision));
    if (table === 'network' && this.#view.get(table, id)?.allocation === undefined) this.#pools.networks.release(id);
    if (table === 'node' && this.#view.get(table, id)?.network === undefined) this.#pools.nodeNetworks.release(id);
  }

  #isDone(decision: Decision): boolean {
    return isSettled(this.#view, decision) || isReported(this.#view, decision);
  }

  #decideNetwork(id: string): readonly Decision[] {
    const network = this.#view.get('network', id);
    const table = 'network' as const;
    if (network === undefined || network.allocation !== undefined) return [];
    const pending = this.#pendingFor(table, id);
    if (pending !== undefined) return [pending];
    const allocation = decideNetwork(network, clusterNetworkOf(this.#view.cluster()), {
      networks: this.#pools.networks,
      nameOf: (other) => this.#view.get('network', other)?.spec.Name ?? other,
    });
    if (typeof allocation === 'string') {
      this.#backlog.addUnserved(table, id);
      return this.#report({ table, id, err: allocation });
    }
    this.#pools.networks.reserve(id, allocation);
    return [{ table, id, allocation }];
  }

  #decideNode(id: string): readonly Decision[] {
    const node = this.#view.get('node', id);
    const table = 'node' as const;
    if (node === undefined || node.network !== undefined) return [];
    const pending = this.#pendingFor(table, id);
    if (pending !== undefined) return [pending];
    const network = this.#pools.nodeNetworks.next();
    if (typeof network === 'string') {
      this.#backlog.addUnserved(table, id);
      return this.#report({ table, id, err: network });
    }
    this.#pools.nodeNetworks.reserve(id, network);
    return [{ table, id, network }];
  }

  #decideService(id: string): readonly Decision[] {
    const { addresses, ports, network } = this.#endpointPools;
    const service = this.#view.get('service', id);
    const table = 'service' as const;
    if (service === undefined || isAllocated(service, network)) return [];
    if (!needsEndpoint(service, network)) return [{ table, id, endpoint: undefined }];
    const pending = this.#pendingFor(table, id);
    const before = pending !== undefined && 'endpoint' in pending ? pending.endpoint : undefined;
    const old = before ?? service.endpoint;
    const endpoint = decideEndpoint(service, old, this.#endpointPools);
    if ('err' in endpoint) {
      const { err, networkId } = endpoint;
      this.#backlog.wait(table, id, networkId === undefined ? causes.ports : causes.network(networkId));
      return this.#report({ table, id, err });
    }
    const decision = { table, id, endpoint };
    this.#backlog.remove(table, id);
    // The ports of the earlier proposal stay reserved too, because that proposal may still commit.
    ports.reserve(ownerOf(decision), id, [...endpoint.ports, ...(before?.ports ?? [])]);
    const found = endpoint.vips.filter((vip) => !old?.vips.includes(vip));
    return addresses.take(ownerOf(decision), found, old?.vips) ? [decision] : [];
  }

  #decideTask(id: string): readonly Decision[] {
    const { addresses } = this.#pools;
    const task = this.#view.get('task', id);
    const table = 'task' as const;
    if (task === undefined || !isWaiting(task)) return [];
    const pending = this.#pendingFor(table, id);
    if (pending !== undefined) return [pending];
    const attachments = this.#attachmentsFor(task);
    if ('err' in attachments) {
      const { err, cause } = attachments;
      this.#backlog.wait(table, id, cause);
      return err === '' ? [] : this.#report({ table, id, err });
    }
    const decision = { table, id, attachments };
    this.#backlog.remove(table, id);
    return addresses.take(ownerOf(decision), attachments) ? [decision] : [];
  }

  #attachmentsFor(task: Task): readonly NetworkAddresses[] | { readonly err: string; readonly cause: string } {
    const { addresses } = this.#pools;
    const lack = this.#serviceFailure(task);
    if (lack !== undefined) return { err: lack.err, cause: causes.service(task.serviceId) };
    const attachments: NetworkAddresses[] = [];
    for (const networkId of networksOf(task.spec)) {
      const missing = networkFailure(networkId, this.#endpointPools);
      const next = missing === undefined ? addresses.next(networkId) : undefined;
      if (next === undefined) {
        return { err: missing?.err ?? addresses.shortage(networkId), cause: causes.network(networkId) };
      }
      attachments.push(next);
    }
    return attachments;
  }

  /**
   * Says why the task has to wait for its service's endpoint. Undefined: it need not wait. Only a
   * task of the current spec waits. A task of an earlier spec replaces a task that ran without that
   * endpoint.
   */
  #serviceFailure(task: Task): AllocationFailure | undefined {
    const service = this.#view.get('service', task.serviceId);
    if (service === undefined) return { err: '' };
    if (service.specVersion !== task.specVersion) return undefined;
    if (!needsEndpoint(service, this.#endpointPools.network)) return undefined;
    if (this.#pendingFor('service', service.id) !== undefined) return undefined;
    if ((service.endpoint?.specVersion ?? 0) >= task.specVersion) return undefined;
    return { err: service.endpointError ?? '' };
  }

  /** Returns the pending decision that allocates something to this object, if there is one. */
  #pendingFor(table: Decision['table'], id: string): Decision | undefined {
    const pending = this.#pending.get(keyOf({ table, id }));
    return pending === undefined || 'err' in pending ? undefined : pending;
  }

  /** Returns the failed decision for writing, unless the object already has this error. */
  #report(decision: Decision): readonly Decision[] {
    return isReported(this.#view, decision) ? [] : [decision];
  }
}

/** Returns the key under which a pending decision owns its reservations. */
function ownerOf(decision: Pick<Decision, 'table' | 'id'>): string {
  return `+${keyOf(decision)}`;
}
