/**
 * What the scheduler knows about one node: the node object, and what its tasks reserve. Kept up to
 * date task by task.
 */

import { assert } from '../lib/assert.ts';
import { BoundedCache } from '../lib/bounded-cache.ts';
import { hashOf } from '../lib/hash.ts';
import { isUnfit } from '../model/node.ts';
import type { Node, Task } from '../model/objects.ts';
import type { GenericResource, Resources } from '../model/spec.ts';
import { fixedHostPortsOf } from '../model/values/ports.ts';
import { isWanted } from '../tasks/task.ts';

/**
 * After `faultyAfterFailures` failures of a service version within this time, the node comes last
 * (SwarmKit: 5 in 5 min).
 */
export const failureWindowMs = 5 * 60_000;
export const faultyAfterFailures = 5;
const failureKeysMax = 1000;

/** How many active tasks of each service the nodes of an index have. */
export class ServiceCounts {
  readonly #services = new Map<string, Map<NodeInfo, number>>();

  /** Returns the counts of the nodes that have a task of the service, or undefined if none has. */
  get(serviceId: string): ReadonlyMap<NodeInfo, number> | undefined {
    return this.#services.get(serviceId);
  }

  add(serviceId: string, info: NodeInfo, by: number): void {
    const counts = this.#services.getOrInsertComputed(serviceId, () => new Map());
    addToCount(counts, info, by);
    const count = counts.get(info) ?? 0;
    assert(count >= 0, `node ${info.node.id} has ${count} tasks of service ${serviceId}`);
    if (counts.size === 0) this.#services.delete(serviceId);
  }
}

interface Reservation {
  /** The inputs of the reservation, kept to detect changes by identity. */
  readonly spec: Task['spec'];
  readonly endpoint: Task['endpoint'];
  readonly serviceId: string;
  readonly serviceName: string;
  /**
   * The task counts for spreading: it is wanted, and no other task is about to take over. A
   * stopping task only keeps resources and ports.
   */
  readonly isActive: boolean;
  readonly isWanted: boolean;
  readonly nanoCpus: number;
  readonly memoryBytes: number;
  readonly generic: ReadonlyMap<string, number>;
  readonly assigned: readonly GenericResource[];
  readonly ports: readonly string[];
  /** The task that stops before this one starts. */
  readonly startsAfter: string | undefined;
}

export class NodeInfo {
  /** The CPU and memory that the node's tasks reserve. */
  nanoCpus = 0;
  memoryBytes = 0;
  /** The number of active tasks, of all services. */
  taskCount = 0;
  readonly #reservations = new Map<string, Reservation>();
  readonly #counts: ServiceCounts;
  // These maps are created lazily, because few nodes need them.
  #ports: Map<string, number> | undefined;
  #generic: Map<string, number> | undefined;
  /** `kind=name` of the generic resources that have names. */
  #namedGeneric: Map<string, number> | undefined;
  /** The number of wanted but superseded tasks, by service. */
  #supersededCounts: Map<string, number> | undefined;
  /** The reservations that have `startsAfter`. */
  #waiting: Set<Reservation> | undefined;
  #failures: BoundedCache<string, readonly number[]> | undefined;
  #idHash: number | undefined;
  #node: Node;
  #isReady: boolean;
  #isUnfit: boolean;
  #capacity: Capacity;

  constructor(node: Node, counts = new ServiceCounts()) {
    this.#counts = counts;
    this.#node = node;
    this.#isReady = isReady(node);
    this.#isUnfit = isUnfit(node);
    this.#capacity = capacityOf(node);
  }

  get node(): Node {
    return this.#node;
  }

  set node(node: Node) {
    this.#node = node;
    this.#isReady = isReady(node);
    this.#isUnfit = isUnfit(node);
    this.#capacity = capacityOf(node);
  }

  get isReady(): boolean {
    return this.#isReady;
  }

  /** Whether the node cannot start tasks. It then gets only those that fit nowhere else. */
  get isUnfit(): boolean {
    return this.#isUnfit;
  }

  /** Counts the service's tasks on this node that are wanted and not superseded. */
  countActiveTasks(serviceId: string): number {
    return this.#counts.get(serviceId)?.get(this) ?? 0;
  }

  /** Counts the active tasks and the superseded ones, which stay until their handover completes. */
  countWantedTasks(serviceId: string): number {
    return this.countActiveTasks(serviceId) + (this.#supersededCounts?.get(serviceId) ?? 0);
  }

  /** Returns the number of the service's active tasks for each node of the index that has any. */
  getCountsByNode(serviceId: string): ReadonlyMap<NodeInfo, number> | undefined {
    return this.#counts.get(serviceId);
  }

  /** Whether the node has a wanted task of a service with one of these lower-case names. */
  runs(names: readonly string[]): boolean {
    for (const reservation of this.#reservations.values())
      if (reservation.isWanted && names.includes(reservation.serviceName.toLowerCase())) return true;
    return false;
  }

  portInUse(key: string): boolean {
    return this.#ports?.has(key) ?? false;
  }

  genericInUse(kind: string): number {
    return this.#generic?.get(kind) ?? 0;
  }

  /** Picks generic resources for the task. For a named kind it takes the first free ones. */
  pickGeneric(task: Task): readonly GenericResource[] {
    const reserved = task.spec.Resources?.Reservations;
    if (reserved?.GenericResources === undefined) return noneAssigned;
    const names = this.node.description?.resources.GenericResources ?? [];
    return [...genericCounts(reserved)].flatMap(([Kind, count]): readonly GenericResource[] => {
      const ofKind = names.filter(({ NamedResourceSpec: named }) => named?.Kind === Kind);
      if (ofKind.length === 0) return count === 0 ? [] : [{ DiscreteResourceSpec: { Kind, Value: count } }];
      return ofKind.filter((one) => this.#namedGeneric?.has(nameKey(one)) !== true).slice(0, count);
    });
  }

  /** Returns the generic resources that the task got. */
  assignedTo(taskId: string): readonly GenericResource[] {
    return this.#reservations.get(taskId)?.assigned ?? [];
  }

  /**
   * Assigns the task to this node. `without`: a task whose resources count as free, because it
   * stops first.
   */
  take(task: Task, without?: string): void {
    const pick = () => this.pickGeneric(task);
    const assigned = without === undefined ? pick() : this.without(without, pick);
    this.#reserve(task.id, reservationOf(task, { superseded: false, assigned }));
  }

  /**
   * Sets room aside for an imagined task, which counts neither for spreading nor as a neighbour.
   */
  book(task: Task): void {
    const reservation = reservationOf(task, { superseded: true, assigned: noneAssigned });
    this.#reserve(task.id, { ...reservation, serviceName: '' });
  }

  has(taskId: string): boolean {
    return this.#reservations.has(taskId);
  }

  /** The hash of the node's id. Ties break by a hash, never at random. */
  get idHash(): number {
    this.#idHash ??= hashOf(this.node.id);
    return this.#idHash;
  }

  get capacity(): Capacity {
    return this.#capacity;
  }

  /** The larger reserved share of CPU and memory, 0 … 1. */
  get reservedShare(): number {
    if (this.nanoCpus === 0 && this.memoryBytes === 0) return 0;
    const { nanoCpus, memoryBytes } = this.#capacity;
    const cpu = nanoCpus > 0 ? this.nanoCpus / nanoCpus : 0;
    const memory = memoryBytes > 0 ? this.memoryBytes / memoryBytes : 0;
    return Math.max(cpu, memory);
  }

  /** `reservedShare` in tenths, so that small differences do not outweigh the task count. */
  get reservedTenths(): number {
    return tenthsOf(this.reservedShare);
  }

  /**
   * Whether the node's tasks stay. They then count for spreading, even if the node takes no new
   * tasks.
   */
  get keepsTasks(): boolean {
    return this.node.status.state !== 'down' && this.node.spec.Availability !== 'drain';
  }

  /** Records the task as it is now. `superseded`: another task is about to take over from it. */
  put(task: Task, superseded = false): void {
    const before = this.#reservations.get(task.id);
    if (before !== undefined && isUpToDate(before, task, superseded)) return;
    this.#reserve(task.id, reservationOf(task, { superseded, assigned: task.genericResources ?? noneAssigned }));
  }

  /** Records that another task is about to take over from this one, or no longer is. */
  supersede(taskId: string, superseded: boolean): void {
    const reservation = this.#reservations.get(taskId);
    if (reservation !== undefined)
      this.#reserve(taskId, { ...reservation, isActive: reservation.isWanted && !superseded });
  }

  /** Evaluates `ask` with the task's reservation temporarily removed. */
  without<R>(taskId: string, ask: () => R): R {
    const reservation = this.#reservations.get(taskId);
    this.drop(taskId);
    const answer = ask();
    if (reservation !== undefined) this.#reserve(taskId, reservation);
    return answer;
  }

  #reserve(taskId: string, reservation: Reservation): void {
    this.drop(taskId);
    this.#reservations.set(taskId, reservation);
    this.#addToTotals(reservation, 1);
    this.#discountShared(taskId, reservation, 1);
  }

  /** Frees what the task has reserved. */
  drop(taskId: string): void {
    const reservation = this.#reservations.get(taskId);
    if (reservation === undefined) return;
    this.#reservations.delete(taskId);
    this.#addToTotals(reservation, -1);
    this.#discountShared(taskId, reservation, -1);
    assert(
      this.taskCount <= this.#reservations.size,
      `node ${this.node.id} counts ${this.taskCount} of ${this.#reservations.size} tasks`,
    );
  }

  dropAll(): void {
    for (const taskId of [...this.#reservations.keys()]) this.drop(taskId);
  }

  #addToTotals(reservation: Reservation, sign: 1 | -1): void {
    this.nanoCpus += sign * reservation.nanoCpus;
    this.memoryBytes += sign * reservation.memoryBytes;
    for (const [kind, count] of reservation.generic) addToCount((this.#generic ??= new Map()), kind, sign * count);
    for (const one of reservation.assigned)
      if (one.NamedResourceSpec !== undefined) addToCount((this.#namedGeneric ??= new Map()), nameKey(one), sign);
    for (const port of reservation.ports) addToCount((this.#ports ??= new Map()), port, sign);
    if (reservation.isWanted && !reservation.isActive)
      addToCount((this.#supersededCounts ??= new Map()), reservation.serviceId, sign);
    if (!reservation.isActive) return;
    this.taskCount += sign;
    this.#counts.add(reservation.serviceId, this, sign);
  }

  /**
   * Counts only once the resources that a task takes over from a predecessor that stops first.
   * Otherwise a slow stop would fill the room of a neighbour that restarts meanwhile.
   */
  #discountShared(taskId: string, reservation: Reservation, sign: 1 | -1): void {
    const { startsAfter, nanoCpus, memoryBytes, generic } = reservation;
    if (nanoCpus === 0 && memoryBytes === 0 && generic.size === 0) return;
    for (const next of this.#waiting ?? []) if (next.startsAfter === taskId) this.#addShared(reservation, next, -sign);
    if (startsAfter === undefined) return;
    if (sign === 1) (this.#waiting ??= new Set()).add(reservation);
    else this.#waiting?.delete(reservation);
    const old = this.#reservations.get(startsAfter);
    if (old !== undefined) this.#addShared(old, reservation, -sign);
  }

  #addShared(old: Reservation, next: Reservation, sign: number): void {
    this.nanoCpus += sign * Math.min(old.nanoCpus, next.nanoCpus);
    this.memoryBytes += sign * Math.min(old.memoryBytes, next.memoryBytes);
    const oldNames = old.assigned.map(nameKey);
    for (const [kind, count] of next.generic) {
      const own = next.assigned.filter(
        (one) => one.NamedResourceSpec?.Kind === kind && !oldNames.includes(nameKey(one)),
      );
      addToCount((this.#generic ??= new Map()), kind, sign * Math.min(count - own.length, old.generic.get(kind) ?? 0));
    }
  }

  /** Records that a task has failed here. `key` is its `groupKey`. */
  noteFailure(key: string, now: number): void {
    const failures = (this.#failures ??= new BoundedCache(failureKeysMax));
    failures.set(key, [...this.#listRecentFailures(key, now), now].slice(-faultyAfterFailures * 4));
  }

  /** Counts the failures of this `groupKey` within `failureWindowMs`. */
  failures(key: string, now: number): number {
    return this.#failures === undefined ? 0 : this.#listRecentFailures(key, now).length;
  }

  #listRecentFailures(key: string, now: number): readonly number[] {
    return (this.#failures?.get(key) ?? []).filter((at) => at > now - failureWindowMs);
  }
}

interface Capacity {
  readonly nanoCpus: number;
  readonly memoryBytes: number;
}

function capacityOf({ description }: Node): Capacity {
  return { nanoCpus: description?.resources.NanoCPUs ?? 0, memoryBytes: description?.resources.MemoryBytes ?? 0 };
}

export function isReady(node: Node): boolean {
  return node.status.state === 'ready' && node.spec.Availability === 'active';
}

/** Rounds a share down to whole tenths, allowing for the error of floating point. */
export function tenthsOf(share: number): number {
  return Math.floor(share * 10 + 1e-9);
}

/**
 * Returns the key of the task's group. To the scheduler, tasks of one version of one service are
 * equal.
 */
export function groupKey(task: Pick<Task, 'serviceId' | 'specVersion'>): string {
  return `${task.serviceId}/${task.specVersion}`;
}

/** Lists the fixed ports that the task uses on its node, in the form `8080/tcp`. */
export function hostPortNames(task: Task): readonly string[] {
  if (task.endpoint?.Ports === undefined) return noPorts;
  return fixedHostPortsOf(task.endpoint).map(({ port, protocol }) => `${port}/${protocol}`);
}

/** Counts generic resources by kind. A named one counts as one. */
export function genericCounts(resources: Resources | undefined): ReadonlyMap<string, number> {
  if (resources?.GenericResources === undefined) return noCounts;
  const counts = new Map<string, number>();
  for (const { DiscreteResourceSpec: discrete, NamedResourceSpec: named } of resources.GenericResources) {
    if (discrete !== undefined) addToCount(counts, discrete.Kind, discrete.Value);
    if (named !== undefined) addToCount(counts, named.Kind, 1);
  }
  return counts;
}

function nameKey({ NamedResourceSpec: named }: GenericResource): string {
  return named === undefined ? '' : `${named.Kind}=${named.Value}`;
}

const noCounts: ReadonlyMap<string, number> = new Map();
const noPorts: readonly string[] = [];
const noneAssigned: readonly GenericResource[] = [];

/**
 * Whether the reservation is sure to match the task still. Specs are shared and never change, so a
 * task that only reports its state reserves the same as before.
 */
function isUpToDate(reservation: Reservation, task: Task, superseded: boolean): boolean {
  return (
    reservation.spec === task.spec &&
    reservation.endpoint === task.endpoint &&
    reservation.isWanted === isWanted(task) &&
    reservation.isActive === (reservation.isWanted && !superseded) &&
    reservation.startsAfter === getAwaitedTaskId(task) &&
    reservation.assigned.length === 0 &&
    task.genericResources === undefined
  );
}

interface ReservationOptions {
  readonly superseded: boolean;
  readonly assigned: readonly GenericResource[];
}

function reservationOf(task: Task, { superseded, assigned }: ReservationOptions): Reservation {
  const reserved = task.spec.Resources?.Reservations;
  const wanted = isWanted(task);
  return {
    spec: task.spec,
    endpoint: task.endpoint,
    serviceId: task.serviceId,
    serviceName: task.serviceName,
    isActive: wanted && !superseded,
    isWanted: wanted,
    nanoCpus: reserved?.NanoCPUs ?? 0,
    memoryBytes: reserved?.MemoryBytes ?? 0,
    generic: genericCounts(reserved),
    assigned,
    ports: hostPortNames(task),
    startsAfter: getAwaitedTaskId(task),
  };
}

function getAwaitedTaskId({ id, handover, replaces }: Task): string | undefined {
  return handover === 'start-first' || replaces === id ? undefined : replaces;
}

function addToCount<K>(counts: Map<K, number>, key: K, by: number): void {
  const count = (counts.get(key) ?? 0) + by;
  if (count === 0) counts.delete(key);
  else counts.set(key, count);
}
