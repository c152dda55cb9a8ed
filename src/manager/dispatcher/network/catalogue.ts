/**
 * All records of the cluster's networks, and which nodes need them. Changes of the store only mark
 * ids; `refresh` reads what was marked. A task without networks and published ports costs one check
 * per change.
 */
import { assert } from '../../../lib/assert.ts';
import type { Pace } from '../../../lib/pace.ts';
import { sameSpec } from '../../../model/equal.ts';
import type {
  NetworkRecord,
  PeerRecord,
  SelfRecord,
  ServiceRecord,
  TaskRecord,
} from '../../../model/networks/network.ts';
import type { Node, Task } from '../../../model/objects.ts';
import { isEncrypted } from '../../../model/values/network-options.ts';
import type { ChangeEvent, ClusterView } from '../../../model/view.ts';
import { isServing } from '../../../tasks/serving.ts';
import { isOnNode } from '../../../tasks/task.ts';
import {
  isExposed,
  isLastResort,
  isListed,
  networkRecord,
  peerRecord,
  selfRecord,
  serviceRecord,
  taskRecord,
} from './records.ts';
import { Groups, Tracked } from './tracked.ts';

export interface TrackedTask {
  readonly record: TaskRecord;
  /**
   * Whether every node needs the record, because the task is a backend of a published port or a
   * route.
   */
  readonly everywhere: boolean;
}

/**
 * The cost of reading one record, in steps of a loop. Reading a node or a service also looks at its
 * tasks.
 */
const stepsPerRecord = 5;

export class Catalogue {
  readonly peers = new Tracked<PeerRecord>();
  readonly networks = new Tracked<NetworkRecord>();
  readonly tasks = new Tracked<TrackedTask>();
  readonly services = new Tracked<ServiceRecord>();
  /** Ids of the records that every node needs. */
  readonly tasksEverywhere = new Set<string>();
  readonly servicesEverywhere = new Set<string>();
  /** The ids of the tasks and of the services, by network. */
  readonly tasksOn = new Groups();
  readonly servicesOn = new Groups();
  /** By node and network: how many of the node's tasks are on the network. */
  readonly #taskCounts = new Map<string, Map<string, number>>();
  /** Nodes that joined or left a network. */
  readonly #moved = new Set<string>();
  readonly #view: ClusterView;
  readonly #tasks = new Set<string>();
  readonly #nodes = new Set<string>();
  readonly #services = new Set<string>();
  readonly #networks = new Set<string>();
  /** By service: its tasks for which `isLastResort` holds. */
  readonly #lastResorts = new Groups();
  /** Services whose last resorts are backends now. */
  readonly #unserved = new Set<string>();
  /** Services with a marked task. */
  readonly #touched = new Set<string>();
  #isNew = true;

  constructor(view: ClusterView) {
    this.#view = view;
  }

  /** Whether `refresh` has work to do. */
  get stale(): boolean {
    return this.#isNew || this.#tasks.size + this.#nodes.size + this.#services.size + this.#networks.size > 0;
  }

  mark(event: ChangeEvent): void {
    const id = event.after?.id ?? event.before?.id ?? '';
    if (event.table === 'task') {
      const task = event.after ?? event.before;
      if (task !== undefined && this.#concerns(task)) this.#markTask(task);
    } else if (event.table === 'node') {
      if (JSON.stringify(factsOf(event.before)) !== JSON.stringify(factsOf(event.after))) this.#nodes.add(id);
    } else if (event.table === 'service') {
      this.#services.add(id);
      // A task's own ports depend on the revisions of its service, and on the allocated ports.
      const { before, after } = event;
      const isRevised =
        before?.revision !== after?.revision || !sameSpec(before?.endpoint?.ports, after?.endpoint?.ports);
      if (isRevised && this.servicesEverywhere.has(id))
        for (const task of this.#view.tasksOfService(id)) if (this.tasks.get(task.id)) this.#tasks.add(task.id);
    } else if (event.table === 'network') {
      this.#networks.add(id);
    } else if (event.table === 'cluster' && event.before?.networkKeys !== event.after?.networkKeys) {
      for (const network of this.#view.list('network'))
        if (isEncrypted(network.spec.Options)) this.#networks.add(network.id);
    }
  }

  /** Reads everything that was marked; the first time, the whole store. */
  refresh(): void {
    if (this.#isNew) this.#markAll();
    for (const [ids, set] of this.#marks()) for (const id of drain(ids)) set(id);
  }

  /** Like `refresh`, over several turns. The result holds only if the store stays as it is. */
  async load(pace: Pace): Promise<void> {
    this.#markAll();
    for (const [ids, set] of this.#marks()) await pace.each(drain(ids), set, stepsPerRecord);
  }

  /** Returns the ids of the networks that the node's tasks are on. */
  networksOf(nodeId: string): ReadonlySet<string> {
    return new Set(this.#taskCounts.get(nodeId)?.keys());
  }

  /** Returns the nodes whose set of networks may have changed since the last call. */
  takeMoved(): readonly string[] {
    return drain(this.#moved);
  }

  self(nodeId: string): SelfRecord | undefined {
    const peer = this.peers.get(nodeId);
    return peer === undefined ? undefined : selfRecord(peer, this.#view.cluster());
  }

  settle(): void {
    for (const tracked of [this.peers, this.networks, this.tasks, this.services]) tracked.settle();
  }

  /**
   * Lists each set of marked ids with the function that reads such an id. The order matters,
   * because reading an earlier set marks ids in later ones.
   */
  #marks(): readonly (readonly [Set<string>, (id: string) => void])[] {
    return [
      [this.#networks, (id) => this.#setNetwork(id)],
      [this.#services, (id) => this.#setService(id)],
      [this.#nodes, (id) => this.#setNode(id)],
      [this.#touched, (id) => this.#setUnserved(id)],
      [this.#tasks, (id) => this.#setTask(id)],
    ];
  }

  #markAll(): void {
    this.#isNew = false;
    for (const { id } of this.#view.list('network')) this.#networks.add(id);
    for (const { id } of this.#view.list('service')) this.#services.add(id);
    for (const { id } of this.#view.list('node')) this.#nodes.add(id);
    for (const task of this.#view.list('task')) if (hasAttachments(task)) this.#markTask(task);
  }

  #markTask({ id, serviceId }: Task): void {
    this.#tasks.add(id);
    this.#touched.add(serviceId);
    const task = this.#view.get('task', id);
    if (task !== undefined && isLastResort(task, this.#nodeOf(task))) this.#lastResorts.add(serviceId, id);
    else this.#lastResorts.delete(serviceId, id);
  }

  #nodeOf({ nodeId }: Task): Node | undefined {
    return this.#view.get('node', nodeId);
  }

  #setUnserved(serviceId: string): void {
    const lastResorts = [...this.#lastResorts.of(serviceId)];
    const tasks = lastResorts.length === 0 ? undefined : [...this.#view.tasksOfService(serviceId)];
    const isUnserved = tasks?.some((task) => isListed(task, this.#nodeOf(task)) && isServing(task)) === false;
    if (isUnserved === this.#unserved.has(serviceId)) return;
    if (isUnserved) this.#unserved.add(serviceId);
    else this.#unserved.delete(serviceId);
    for (const id of lastResorts) this.#tasks.add(id);
  }

  #concerns(task: Task): boolean {
    const { id, serviceId } = task;
    if (hasAttachments(task) || this.servicesEverywhere.has(serviceId)) return true;
    return this.tasks.get(id) !== undefined || this.#lastResorts.has(serviceId);
  }

  #setNetwork(id: string): void {
    const network = this.#view.get('network', id);
    this.networks.set(id, network === undefined ? undefined : networkRecord(network, this.#view.cluster()));
  }

  #setService(id: string): void {
    const old = this.services.get(id);
    const service = this.#view.get('service', id);
    const record = service === undefined ? undefined : serviceRecord(service);
    if (!this.services.set(id, record)) return;
    for (const { networkId } of old?.networks ?? []) this.servicesOn.delete(networkId, id);
    for (const { networkId } of record?.networks ?? []) this.servicesOn.add(networkId, id);
    const published = record !== undefined && isExposed(record);
    if (published === this.servicesEverywhere.has(id)) return;
    if (published) this.servicesEverywhere.add(id);
    else this.servicesEverywhere.delete(id);
    for (const task of this.#view.tasksOfService(id)) this.#markTask(task);
  }

  #setNode(id: string): void {
    const node = this.#view.get('node', id);
    this.peers.set(id, node === undefined ? undefined : peerRecord(node));
    for (const task of this.#view.tasksOfNode(id)) if (this.#concerns(task)) this.#markTask(task);
  }

  #setTask(id: string): void {
    const old = this.tasks.get(id);
    const task = this.#view.get('task', id);
    const tracked = task === undefined ? undefined : this.#tracked(task);
    if (!this.tasks.set(id, tracked)) return;
    if (tracked?.everywhere === true) this.tasksEverywhere.add(id);
    else this.tasksEverywhere.delete(id);
    if (old !== undefined) this.#leave(old.record);
    if (tracked !== undefined) this.#join(tracked.record);
  }

  #tracked(task: Task): TrackedTask | undefined {
    if (!isOnNode(task)) return undefined;
    const node = this.#nodeOf(task);
    const active = isListed(task, node) || (this.#unserved.has(task.serviceId) && isLastResort(task, node));
    const everywhere = this.servicesEverywhere.has(task.serviceId) && active;
    return everywhere || hasAttachments(task)
      ? { record: taskRecord(task, this.#view, active), everywhere }
      : undefined;
  }

  #join({ taskId, nodeId, attachments }: TaskRecord): void {
    const counts = this.#taskCounts.get(nodeId) ?? new Map<string, number>();
    for (const { networkId } of attachments) {
      this.tasksOn.add(networkId, taskId);
      const count = (counts.get(networkId) ?? 0) + 1;
      counts.set(networkId, count);
      if (count === 1) this.#moved.add(nodeId);
    }
    if (counts.size > 0) this.#taskCounts.set(nodeId, counts);
  }

  #leave({ taskId, nodeId, attachments }: TaskRecord): void {
    const counts = this.#taskCounts.get(nodeId);
    for (const { networkId } of attachments) {
      this.tasksOn.delete(networkId, taskId);
      const count = (counts?.get(networkId) ?? 0) - 1;
      assert(count >= 0, `node ${nodeId} has ${count} tasks on network ${networkId}`);
      if (count > 0) counts?.set(networkId, count);
      else if (counts?.delete(networkId) === true) this.#moved.add(nodeId);
    }
    if (counts?.size === 0) this.#taskCounts.delete(nodeId);
  }
}

function hasAttachments(task: Task): boolean {
  return (task.attachments?.length ?? 0) > 0;
}

/** Returns the node's fields on which peer and task records depend. */
function factsOf(node: Node | undefined): unknown {
  if (node === undefined) return undefined;
  const { network, status, description, manager, tunnel } = node;
  const alive = status.state === 'ready' || status.state === 'disconnected';
  const { hostname, platform, dataPathAddr, halting, awaitingHalt } = description ?? {};
  const isDown = status.state === 'down';
  const inTunnel = [tunnel?.key, tunnel?.stale !== undefined];
  return [
    network,
    status.addr,
    dataPathAddr,
    manager?.addr,
    alive,
    isDown,
    hostname,
    platform,
    halting,
    awaitingHalt,
    ...inTunnel,
  ];
}

function drain(ids: Set<string>): readonly string[] {
  const drained = [...ids];
  ids.clear();
  return drained;
}
