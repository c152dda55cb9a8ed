/**
 * Sets room aside in the index for the slots that request it, so that it does not matter in which
 * order tasks are created and placed. A request is booked only once it fits: nothing is evicted,
 * and no node is overbooked. Bookings follow from the store alone. Changes mark slots and nodes,
 * and only those are looked at again. Pure.
 */

import type { Service, Task } from '../../model/objects.ts';
import { isBetweenRuns } from '../../model/services/job.ts';
import type { ChangeEvent, ClusterView } from '../../model/view.ts';
import { collectUpstream } from '../../releases/dependencies.ts';
import { imaginedTask } from '../../tasks/hypothetical-task.ts';
import { isGlobal, parseSlotKey, slotKey, slotOf } from '../../tasks/slot.ts';
import { isOnNode, waitOf } from '../../tasks/task.ts';
import type { ClusterIndex } from '../cluster-index.ts';
import { filtersFor, firstRefusal, isAboutRoom } from '../filters.ts';
import type { NodeInfo } from '../node-info.ts';
import { refusalAt } from '../schedule.ts';
import { needsRoom } from './former.ts';
import type { SpecBonds } from './only-node.ts';
import { compareRequests, listRoomRequests, type RoomRequest } from './requests.ts';

export class Bookings {
  readonly #index: ClusterIndex;
  readonly #bySlot = new RequestSets();
  readonly #byNode = new RequestSets();
  readonly #byService = new RequestSets();
  /** The requests that have their room, by service. */
  readonly #booked = new RequestSets();
  /** The booked requests whose task waits for another service. */
  readonly #lenders = new Set<RoomRequest>();
  /** Ids of the global services that need room. */
  readonly #globals = new Set<string>();
  readonly #markedSlots = new Set<string>();
  readonly #markedNodes = new Set<string>();
  /** Caches the bonds of specs until the end of a refresh. */
  readonly #bonds: SpecBonds = new Map();

  constructor(index: ClusterIndex) {
    this.#index = index;
  }

  get isStale(): boolean {
    return this.#markedSlots.size > 0 || this.#markedNodes.size > 0;
  }

  /** Marks the slots and nodes that the change concerns. The index must already have the change. */
  record({ table, before, after }: ChangeEvent): void {
    if (table === 'service') this.#recordService(before, after);
    else if (table === 'node') this.#recordNode((after ?? before)?.id ?? '');
    else if (table === 'task') {
      const task = after ?? before;
      const stays = before !== undefined && after?.desired === before.desired && isOnNode(before) && isOnNode(after);
      if (task !== undefined && !stays) this.markSlot(task);
    }
  }

  #recordNode(nodeId: string): void {
    this.#bonds.clear();
    for (const serviceId of this.#globals) this.#markedSlots.add(slotKey(serviceId, nodeId));
    for (const { task } of this.#byNode.get(nodeId)) this.markSlot(task);
  }

  #recordService(before: Service | undefined, after: Service | undefined): void {
    const id = (after ?? before)?.id ?? '';
    for (const { task } of this.#byService.get(id)) this.markSlot(task);
    if (after === undefined || !isGlobal(after) || !needsRoom(imaginedTask(after)))
      return void this.#globals.delete(id);
    this.#globals.add(id);
    if (before === undefined || mayGetTasks(before, after))
      for (const { node } of this.#index.infos()) this.#markedSlots.add(slotKey(id, node.id));
  }

  markSlot(task: Task): void {
    if (needsRoom(task) || this.#byService.get(task.serviceId).size > 0) this.#markedSlots.add(keyOf(task));
  }

  /** Notes that the node's free room has changed. */
  markNode(nodeId: string): void {
    if (this.#byNode.get(nodeId).size > 0) this.#markedNodes.add(nodeId);
  }

  /**
   * Brings the bookings up to date, step by step. Yields the nodes on which a booking has ended.
   */
  *refresh(view: ClusterView): Generator<readonly string[], void> {
    while (this.isStale) {
      for (const key of this.#markedSlots) {
        this.#markedSlots.delete(key);
        yield this.#readSlot(view, key);
      }
      for (const nodeId of this.#markedNodes) {
        this.#markedNodes.delete(nodeId);
        yield this.#bookNode(nodeId);
      }
    }
    this.#bonds.clear();
  }

  #readSlot(view: ClusterView, key: string): readonly string[] {
    const { serviceId, slot } = parseSlotKey(key);
    const service = view.get('service', serviceId);
    const earlier = [...this.#bySlot.get(key)];
    const freed = earlier.filter((request) => this.#isBooked(request)).map(({ nodeId }) => nodeId);
    for (const request of earlier) this.#forget(request);
    for (const nodeId of freed) this.markNode(nodeId);
    for (const request of service === undefined ? [] : listRoomRequests(view, service, slot, this.#bonds)) {
      this.#bySlot.add(key, request);
      this.#byNode.add(request.nodeId, request);
      this.#byService.add(serviceId, request);
      this.markNode(request.nodeId);
    }
    return freed;
  }

  #bookNode(nodeId: string): readonly string[] {
    const info = this.#index.get(nodeId);
    const requests = [...this.#byNode.get(nodeId)].sort(compareRequests);
    const earlier = requests.filter((request) => this.#isBooked(request));
    for (const request of earlier) this.#cancel(request);
    for (const request of requests) if (info !== undefined && fits(info, request)) this.#book(request);
    return earlier.every((request) => this.#isBooked(request)) ? [] : [nodeId];
  }

  /** Whether any room is set aside that tasks of this service may use. */
  hasRoomFor(view: ClusterView, task: Task): boolean {
    return this.#booked.get(task.serviceId).size > 0 || this.#listLent(view, task).length > 0;
  }

  /** Lists those of a service's tasks that may use booked room. */
  listEntitled(view: ClusterView, tasks: readonly Task[]): readonly Task[] {
    if (tasks[0] !== undefined && this.#listLent(view, tasks[0]).length > 0) return tasks;
    return tasks.filter((task) => this.#listOwn(task).length > 0);
  }

  /**
   * Runs `place` while the room that these tasks of one service may use is free. A slot that goes
   * elsewhere keeps its booking until the store has the placement, since that write may be refused.
   */
  redeem<R>(view: ClusterView, tasks: readonly Task[], place: () => R): R {
    const lent = tasks[0] === undefined ? [] : this.#listLent(view, tasks[0]);
    const own = tasks.map((task) => ({ task, requests: this.#listOwn(task) }));
    const opened = new Set([...lent, ...own.flatMap(({ requests }) => requests)]);
    for (const request of opened) this.#cancel(request);
    const result = place();
    for (const { task, requests } of own) {
      const used = requests.find((one) => opened.has(one) && this.#index.get(one.nodeId)?.has(task.id));
      if (used === undefined) continue;
      opened.delete(used);
      this.#forget(used);
    }
    for (const request of opened) {
      this.#book(request);
      this.markNode(request.nodeId);
    }
    return result;
  }

  #listOwn(task: Task): readonly RoomRequest[] {
    return [...this.#bySlot.get(keyOf(task))].filter((request) => this.#isBooked(request));
  }

  /**
   * Lists the bookings that are lent to the task's service. A slot lends its room to the services
   * that it waits for, or both might wait for ever.
   */
  #listLent(view: ClusterView, { serviceName }: Task): readonly RoomRequest[] {
    return [...this.#lenders].filter(
      ({ task }) => task.serviceName !== serviceName && collectUpstream(view, task.serviceName).has(serviceName),
    );
  }

  #isBooked(request: RoomRequest): boolean {
    return this.#booked.get(request.task.serviceId).has(request);
  }

  #book(request: RoomRequest): void {
    this.#index.get(request.nodeId)?.book(request.task);
    this.#booked.add(request.task.serviceId, request);
    if (waitOf(request.task)?.code === 'dependency') this.#lenders.add(request);
  }

  #cancel(request: RoomRequest): void {
    this.#index.get(request.nodeId)?.drop(request.task.id);
    this.#booked.delete(request.task.serviceId, request);
    this.#lenders.delete(request);
  }

  #forget(request: RoomRequest): void {
    this.#cancel(request);
    this.#bySlot.delete(keyOf(request.task), request);
    this.#byNode.delete(request.nodeId, request);
    this.#byService.delete(request.task.serviceId, request);
  }
}

/**
 * Whether a request fits on the node. Kept room stays booked while its node takes no tasks, and
 * during a handover it may exceed the limit of replicas per node.
 */
function fits(info: NodeInfo, { task, reason }: RoomRequest): boolean {
  if (reason !== 'former') return refusalAt(info, task) === undefined;
  const filters = filtersFor(task).filter(
    ({ name }) => isAboutRoom(name) && (name !== 'maxReplicas' || task.handover === undefined),
  );
  return firstRefusal(filters, info) === undefined;
}

/** Whether the change may give a global service tasks on further nodes. */
function mayGetTasks(before: Service, after: Service): boolean {
  return (
    before.specVersion !== after.specVersion ||
    before.jobStatus?.iteration !== after.jobStatus?.iteration ||
    isBetweenRuns(before) !== isBetweenRuns(after)
  );
}

function keyOf(task: Task): string {
  return slotKey(task.serviceId, slotOf(task));
}

const none: ReadonlySet<RoomRequest> = new Set();

/** Requests by some key. An empty set takes no memory. */
class RequestSets {
  readonly #sets = new Map<string, Set<RoomRequest>>();

  get(key: string): ReadonlySet<RoomRequest> {
    return this.#sets.get(key) ?? none;
  }

  add(key: string, request: RoomRequest): void {
    this.#sets.getOrInsertComputed(key, () => new Set()).add(request);
  }

  delete(key: string, request: RoomRequest): void {
    const set = this.#sets.get(key);
    set?.delete(request);
    if (set?.size === 0) this.#sets.delete(key);
  }
}
