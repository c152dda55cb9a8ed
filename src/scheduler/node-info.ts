/**
 * What the scheduler knows about one node: the node object, and what its tasks reserve. Kept up to
 * date task by task.
 */

import { assert } from '../lib/assert.ts';
import { BoundedCache } from '../lib/bounded-cache.ts';
import { isUnfit } from '../model/node.ts';
import type { Node, Task } from '../model/objects.ts';
import type { GenericResource, Resources } from '../model/spec.ts';
import { fixedHostPortsOf } from '../model/values/ports.ts';
import { isWanted } from '../tasks/task.ts';
import { hashOf } from './hash.ts';

/**
 * After `failuresFaulty` failures of a service version within this time, the node comes last
 * (SwarmKit: 5 in 5 min).
 */
export const failureWindowMs = 5 * 60_000;
export const failuresFaulty = 5;
const failureKeysMax = 1000;

/** How many active tasks of each service the nodes of an index have. */
export class ServiceCounts {
  readonly #services = new Map<string, Map<NodeInfo, number>>();

  /** Without nodes that have no task of the service; undefined: none has one. */
  of(serviceId: string): ReadonlyMap<NodeInfo, number> | undefined {
    return this.#services.get(serviceId);
  }

  bump(serviceId: string, info: NodeInfo, by: number): void {
    let counts = this.#services.get(serviceId);
    if (counts === undefined) this.#services.set(serviceId, (counts = new Map()));
    bump(counts, info, by);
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
   * It counts for spreading: it is wanted, and no other task is about to take over. A stopping task
   * only keeps resources and ports.
   */
  readonly active: boolean;
  readonly wanted: boolean;
  readonly nanoCpus: number;
  readonly memoryBytes: number;
  readonly generic: ReadonlyMap<string, number>;
  readonly assigned: readonly GenericResource[];
  readonly ports: readonly string[];
}

export class NodeInfo {
  nanoCpus = 0;
  memoryBytes = 0;
  /** Active tasks. */
  total = 0;
  readonly #reservations = new Map<string, Reservation>();
  readonly #counts: ServiceCounts;
  // These maps are created lazily, because few nodes need them.
  #ports: Map<string, number> | undefined;
  #generic: Map<string, number> | undefined;
  /** `kind=name` of the generic resources that have names. */
  #named: Map<string, number> | undefined;
  /** The number of wanted but superseded tasks, by service. */
  #leaving: Map<string, number> | undefined;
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

  /** It cannot start tasks, so it gets only those that fit nowhere else. */
  get isUnfit(): boolean {
    return this.#isUnfit;
  }

  tasksOf(serviceId: string): number {
    return this.#counts.of(serviceId)?.get(this) ?? 0;
  }

  /** `tasksOf` plus the superseded tasks, which stay until their handover completes. */
  presentOf(serviceId: string): number {
    return this.tasksOf(serviceId) + (this.#leaving?.get(serviceId) ?? 0);
  }

  /** `tasksOf` for every node of the index. */
  countsOf(serviceId: string): ReadonlyMap<NodeInfo, number> | undefined {
    return this.#counts.of(serviceId);
  }

  /** Whether it has a wanted task of a service with one of these names, in lower case. */
  runs(names: readonly string[]): boolean {
    for (const { wanted, serviceName } of this.#reservations.values())
      if (wanted && names.includes(serviceName.toLowerCase())) return true;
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
      const own = names.filter(({ NamedResourceSpec: named }) => named?.Kind === Kind);
      if (own.length === 0) return count === 0 ? [] : [{ DiscreteResourceSpec: { Kind, Value: count } }];
      return own.filter((one) => this.#named?.has(nameKey(one)) !== true).slice(0, count);
    });
  }

  /** The generic resources that the task got. */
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

  /** Ties break by a hash, never at random. */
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

  /** Its tasks stay, so they count for spreading even if it takes no new ones. */
  get isKept(): boolean {
    return this.node.status.state !== 'down' && this.node.spec.Availability !== 'drain';
  }

  /** Records the task as it is now. `superseded`: another one is about to take over from it. */
  put(task: Task, superseded = false): void {
    const before = this.#reservations.get(task.id);
    if (before !== undefined && isSame(before, task, superseded)) return;
    this.#reserve(task.id, reservationOf(task, { superseded, assigned: task.genericResources ?? noneAssigned }));
  }

  /** Another task is about to take over from this one, or no longer is. */
  supersede(taskId: string, superseded: boolean): void {
    const reservation = this.#reservations.get(taskId);
    if (reservation !== undefined) this.#reserve(taskId, { ...reservation, active: reservation.wanted && !superseded });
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
    this.#account(reservation, 1);
  }

  drop(taskId: string): void {
    const reservation = this.#reservations.get(taskId);
    if (reservation === undefined) return;
    this.#reservations.delete(taskId);
    this.#account(reservation, -1);
    assert(
      this.total <= this.#reservations.size,
      `node ${this.node.id} counts ${this.total} of ${this.#reservations.size} tasks`,
    );
  }

  dropAll(): void {
    for (const taskId of [...this.#reservations.keys()]) this.drop(taskId);
  }

  #account(reservation: Reservation, sign: 1 | -1): void {
    this.nanoCpus += sign * reservation.nanoCpus;
    this.memoryBytes += sign * reservation.memoryBytes;
    for (const [kind, count] of reservation.generic) bump((this.#generic ??= new Map()), kind, sign * count);
    for (const one of reservation.assigned)
      if (one.NamedResourceSpec !== undefined) bump((this.#named ??= new Map()), nameKey(one), sign);
    for (const port of reservation.ports) bump((this.#ports ??= new Map()), port, sign);
    if (reservation.wanted && !reservation.active) bump((this.#leaving ??= new Map()), reservation.serviceId, sign);
    if (!reservation.active) return;
    this.total += sign;
    this.#counts.bump(reservation.serviceId, this, sign);
  }

  noteFailure(key: string, now: number): void {
    const failures = (this.#failures ??= new BoundedCache(failureKeysMax));
    failures.set(key, [...this.#recent(key, now), now].slice(-failuresFaulty * 4));
  }

  failures(key: string, now: number): number {
    return this.#failures === undefined ? 0 : this.#recent(key, now).length;
  }

  #recent(key: string, now: number): readonly number[] {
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

export function tenthsOf(share: number): number {
  return Math.floor(share * 10 + 1e-9);
}

/** To the scheduler, tasks of one version of one service are equal. */
export function groupKey(task: Pick<Task, 'serviceId' | 'specVersion'>): string {
  return `${task.serviceId}/${task.specVersion}`;
}

/** `8080/tcp` for each port that the task uses on its node. */
export function hostPortNames(task: Task): readonly string[] {
  if (task.endpoint?.Ports === undefined) return noPorts;
  return fixedHostPortsOf(task.endpoint).map(({ port, protocol }) => `${port}/${protocol}`);
}

/** Generic resources by kind: a named one counts as one. */
export function genericCounts(resources: Resources | undefined): ReadonlyMap<string, number> {
  if (resources?.GenericResources === undefined) return noCounts;
  const counts = new Map<string, number>();
  for (const { DiscreteResourceSpec: discrete, NamedResourceSpec: named } of resources.GenericResources) {
    if (discrete !== undefined) bump(counts, discrete.Kind, discrete.Value);
    if (named !== undefined) bump(counts, named.Kind, 1);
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
 * Specs are shared and never change, so a task that only reports its state reserves the same as
 * before.
 */
function isSame(reservation: Reservation, task: Task, superseded: boolean): boolean {
  return (
    reservation.spec === task.spec &&
    reservation.endpoint === task.endpoint &&
    reservation.wanted === isWanted(task) &&
    reservation.active === (reservation.wanted && !superseded) &&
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
    active: wanted && !superseded,
    wanted,
    nanoCpus: reserved?.NanoCPUs ?? 0,
    memoryBytes: reserved?.MemoryBytes ?? 0,
    generic: genericCounts(reserved),
    assigned,
    ports: hostPortNames(task),
  };
}

function bump<K>(counts: Map<K, number>, key: K, by: number): void {
  const count = (counts.get(key) ?? 0) + by;
  if (count === 0) counts.delete(key);
  else counts.set(key, count);
}
