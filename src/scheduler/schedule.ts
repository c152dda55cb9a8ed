/**
 * Finds nodes for equal tasks: it filters every node once, then gives each task to the best node of
 * the least used spread branch. It costs nodes + tasks × log(nodes), whatever the order of events.
 * Ties break by a hash of node and service, never at random. Unfit nodes get a second round, for
 * the tasks that are left: as a mere score, they would win wherever their branch is the emptiest.
 */

import type { Task } from '../model/objects.ts';
import type { GenericResource } from '../model/spec.ts';
import { spreadLevels, spreadValue } from '../model/values/constraint.ts';
import type { ClusterIndex } from './cluster-index.ts';
import type { Filter, FilterName } from './filters.ts';
import { filtersFor, firstRefusal } from './filters.ts';
import { hashOf, mixed } from './hash.ts';
import { Heap } from './heap.ts';
import type { NodeInfo } from './node-info.ts';
import { failuresFaulty, groupKey, tenthsOf } from './node-info.ts';
import type { Refusals } from './refusal-text.ts';

export interface Placement {
  readonly task: Task;
  readonly nodeId: string;
  /** The generic resources that it gets. */
  readonly generic: readonly GenericResource[];
  /** The volumes that it may start without, because its failover delay is over. */
  readonly leavesBehind?: readonly string[];
}

/** The node is confirmed if `refusals` is absent. */
export interface Confirmation {
  readonly task: Task;
  readonly refusals?: Refusals;
  readonly generic?: readonly GenericResource[];
}

export interface GroupResult {
  readonly placed: readonly Placement[];
  readonly unplaced: readonly Task[];
  /** Why the first unplaced task has no node. Empty when all are placed. */
  readonly refusals: Refusals;
}

/**
 * `tasks` must share a service and spec version, and `infos` must belong to one index. Each
 * placement is reserved there at once. `infoOfTask` finds a predecessor's node.
 */
export function scheduleGroup(
  infos: Iterable<NodeInfo>,
  tasks: readonly Task[],
  now: number,
  infoOfTask: (taskId: string) => NodeInfo | undefined = () => undefined,
): GroupResult {
  const [sample] = tasks;
  if (sample === undefined) return { placed: [], unplaced: [], refusals: new Map() };
  const filters = filtersFor(sample);
  const nodes: readonly NodeInfo[] = Array.isArray(infos) ? infos : [...infos];
  const levels = spreadLevels(sample.spec.Placement);
  const placeAmong = (areUnfit: boolean) => {
    const criteria = criteriaOf(sample, nodes, now);
    const isOpen = (info: NodeInfo) => info.isUnfit === areUnfit && fits(filters, info);
    const root = rootOf(nodes, levels, { criteria, isOpen, count: tasks.length });
    return (task: Task) => {
      const old = task.replaces === undefined ? undefined : infoOfTask(task.replaces);
      return root.place(task, filters) ?? (old?.isUnfit === areUnfit ? placeOver(task, filters, old) : undefined);
    };
  };
  const placeOnSound = placeAmong(false);
  let placeOnUnfit: typeof placeOnSound | undefined;
  const placed: Placement[] = [];
  const unplaced: Task[] = [];
  for (const task of tasks) {
    const info =
      placeAsPlanned(task, filters, nodes) ?? placeOnSound(task) ?? (placeOnUnfit ??= placeAmong(true))(task);
    if (info === undefined) unplaced.push(task);
    else placed.push({ task, nodeId: info.node.id, generic: info.assignedTo(task.id) });
  }
  return { placed, unplaced, refusals: unplaced.length === 0 ? new Map() : countRefusals(filters, nodes) };
}

/** The node that a rebalancing chose, if it still fits. */
function placeAsPlanned(task: Task, filters: readonly Filter[], nodes: readonly NodeInfo[]): NodeInfo | undefined {
  const info = task.rebalancesTo === undefined ? undefined : nodes.find(({ node }) => node.id === task.rebalancesTo);
  return info?.isUnfit === false && placeAt(info, task, filters) === undefined ? info : undefined;
}

/** Validates the nodes of preassigned tasks, which must share a service and spec version. */
export function confirmGroup(index: ClusterIndex, tasks: readonly Task[]): readonly Confirmation[] {
  const [sample] = tasks;
  if (sample === undefined) return [];
  const filters = filtersFor(sample);
  return tasks.map((task) => {
    const info = index.get(task.nodeId);
    if (info === undefined) return { task, refusals: new Map() };
    const refusal = placeAt(info, task, filters);
    if (refusal !== undefined) return { task, refusals: new Map([[refusal, 1]]) };
    return { task, generic: info.assignedTo(task.id) };
  });
}

/** Assigns the task to this node, unless a filter refuses it. Returns that filter. */
export function placeAt(info: NodeInfo, task: Task, filters = filtersFor(task)): FilterName | undefined {
  const isFree = fits(filters, info);
  const refusal = isFree ? undefined : refusalOver(task, filters, info);
  if (refusal !== undefined) return refusal;
  info.take(task, isFree || task.handover === 'start-first' ? undefined : task.replaces);
  return undefined;
}

/** Like `placeAt`, but reserves nothing. */
export function refusalAt(info: NodeInfo, task: Task): FilterName | undefined {
  const filters = filtersFor(task);
  return fits(filters, info) ? undefined : refusalOver(task, filters, info);
}

/**
 * Runs the filters without the predecessor's reservation. With start-first both tasks run at once,
 * so only `maxReplicas` ignores the predecessor.
 */
function refusalOver(task: Task, filters: readonly Filter[], info: NodeInfo): FilterName | undefined {
  const { handover, replaces } = task;
  const [withoutOld, beside] = handover === 'start-first' ? split(filters) : [filters, []];
  const refusal = firstRefusal(beside, info);
  if (refusal !== undefined || replaces === undefined) return refusal ?? firstRefusal(withoutOld, info);
  return info.without(replaces, () => firstRefusal(withoutOld, info));
}

function fits(filters: readonly Filter[], info: NodeInfo): boolean {
  return firstRefusal(filters, info) === undefined;
}

/**
 * The node of the old task, if the new one fits there once the old one has stopped. Stop-first: it
 * stops before this one starts. Start-first: both run for a moment, so only the limit per node may
 * be exceeded, and only here: one task too many is better than an update that never ends.
 */
function placeOver(task: Task, filters: readonly Filter[], info: NodeInfo): NodeInfo | undefined {
  const { handover, replaces } = task;
  if (handover === undefined || replaces === undefined) return undefined;
  const [withoutOld, beside] = handover === 'stop-first' ? [filters, []] : split(filters);
  if (!fits(beside, info) || !info.without(replaces, () => fits(withoutOld, info))) return undefined;
  info.take(task, handover === 'stop-first' ? replaces : undefined);
  return info;
}

function split(filters: readonly Filter[]): [readonly Filter[], readonly Filter[]] {
  const isLimit = ({ name }: Filter) => name === 'maxReplicas';
  return [filters.filter(isLimit), filters.filter((filter) => !isLimit(filter))];
}

function countRefusals(filters: readonly Filter[], nodes: readonly NodeInfo[]): Refusals {
  const counts = new Map<FilterName, number>();
  for (const info of nodes) {
    const name = firstRefusal(filters, info);
    if (name !== undefined) counts.set(name, (counts.get(name) ?? 0) + 1);
  }
  return counts;
}

/** A node with its sort keys, cached because there are many comparisons. */
interface Candidate {
  info: NodeInfo;
  fits: boolean;
  failures: number;
  hash: number;
  own: number;
  tenths: number;
  total: number;
  share: number;
}

interface Criteria {
  readonly serviceId: string;
  readonly serviceHash: number;
  readonly key: string;
  readonly now: number;
  /** Tasks of the service, on the nodes that have any. */
  readonly counts: ReadonlyMap<NodeInfo, number> | undefined;
}

function criteriaOf({ serviceId, specVersion }: Task, [first]: readonly NodeInfo[], now: number): Criteria {
  const counts = first?.countsOf(serviceId);
  return { serviceId, serviceHash: hashOf(serviceId), key: groupKey({ serviceId, specVersion }), now, counts };
}

function newCandidate(info: NodeInfo, fits: boolean): Candidate {
  return { info, fits, failures: 0, hash: 0, own: 0, tenths: 0, total: 0, share: 0 };
}

function read(one: Candidate, { serviceHash, key, now, counts }: Criteria): Candidate {
  const { info } = one;
  one.failures = info.failures(key, now);
  one.hash = mixed(info.idHash, serviceHash);
  one.own = counts?.get(info) ?? 0;
  one.share = info.reservedShare;
  one.tenths = tenthsOf(one.share);
  one.total = info.total;
  return one;
}

/** Refreshes the sort keys after the node got another task. */
function readAgain(one: Candidate, serviceId: string): Candidate {
  one.own = one.info.tasksOf(serviceId);
  one.share = one.info.reservedShare;
  one.tenths = tenthsOf(one.share);
  one.total = one.info.total;
  return one;
}

interface Choice {
  readonly criteria: Criteria;
  readonly isOpen: (info: NodeInfo) => boolean;
  readonly count: number;
}

function rootOf(nodes: readonly NodeInfo[], levels: readonly string[], choice: Choice): Branch {
  const { criteria, isOpen } = choice;
  if (levels.length === 0) return new Leaf(best(nodes, choice), criteria);
  const candidates = nodes.map((info) => read(newCandidate(info, isOpen(info)), criteria));
  return branch(candidates, levels, criteria);
}

/**
 * The best `count` nodes that fit. `count` tasks never need more, because each changes only its own
 * node.
 */
function best(nodes: readonly NodeInfo[], { criteria, isOpen, count }: Choice): readonly Candidate[] {
  const kept: Candidate[] = [];
  let worst: Heap<Candidate> | undefined;
  let spare: Candidate | undefined;
  for (const info of nodes) {
    if (!isOpen(info)) continue;
    const one = spare ?? newCandidate(info, true);
    one.info = info;
    read(one, criteria);
    spare = undefined;
    if (kept.length < count) {
      kept.push(one);
      continue;
    }
    worst ??= new Heap(kept, (a, b) => better(b, a));
    const last = worst.top;
    if (last !== undefined && better(one, last)) worst.replaceTop(one);
    spare = last !== undefined && worst.top !== last ? last : one;
  }
  return worst?.items ?? kept;
}

function better(one: Candidate, other: Candidate): boolean {
  if (one.failures >= failuresFaulty || other.failures >= failuresFaulty) {
    if (one.failures !== other.failures) return one.failures < other.failures;
  }
  if (one.own !== other.own) return one.own < other.own;
  if (one.tenths !== other.tenths) return one.tenths < other.tenths;
  if (one.total !== other.total) return one.total < other.total;
  if (one.share !== other.share) return one.share < other.share;
  return one.hash < other.hash;
}

interface Branch {
  /** Tasks of the service in it. */
  readonly count: number;
  /** Returns undefined if no node of the branch fits. */
  place(task: Task, filters: readonly Filter[]): NodeInfo | undefined;
}

function branch(candidates: readonly Candidate[], levels: readonly string[], criteria: Criteria): Branch {
  const [level, ...deeper] = levels;
  if (level === undefined) return new Leaf(candidates, criteria);
  const groups = new Map<string, Candidate[]>();
  for (const one of candidates) {
    const value = spreadValue(level, one.info.node) ?? '';
    const group = groups.get(value);
    if (group === undefined) groups.set(value, [one]);
    else group.push(one);
  }
  const children = [...groups].map(([value, members]) => ({ value, branch: branch(members, deeper, criteria) }));
  return new Fork(children);
}

class Leaf implements Branch {
  count: number;
  readonly #heap: Heap<Candidate>;
  readonly #serviceId: string;

  constructor(candidates: readonly Candidate[], { serviceId }: Criteria) {
    this.#serviceId = serviceId;
    // A full node counts for its branch as well; a node that is down or drained does not.
    this.count = candidates.reduce((sum, { info, own }) => sum + (own > 0 && info.isKept ? own : 0), 0);
    this.#heap = new Heap(
      candidates.filter((one) => one.fits),
      better,
    );
  }

  place(task: Task, filters: readonly Filter[]): NodeInfo | undefined {
    for (;;) {
      const best = this.#heap.pop();
      if (best === undefined) return undefined;
      if (firstRefusal(filters, best.info) !== undefined) continue;
      best.info.take(task);
      this.#heap.push(readAgain(best, this.#serviceId));
      this.count += 1;
      return best.info;
    }
  }
}

interface Child {
  readonly value: string;
  readonly branch: Branch;
}

class Fork implements Branch {
  count: number;
  readonly #heap: Heap<Child>;

  constructor(children: readonly Child[]) {
    this.count = children.reduce((sum, child) => sum + child.branch.count, 0);
    this.#heap = new Heap(children, (one, other) =>
      one.branch.count === other.branch.count ? one.value < other.value : one.branch.count < other.branch.count,
    );
  }

  place(task: Task, filters: readonly Filter[]): NodeInfo | undefined {
    for (;;) {
      const child = this.#heap.pop();
      if (child === undefined) return undefined;
      const info = child.branch.place(task, filters);
      if (info === undefined) continue;
      this.#heap.push(child);
      this.count += 1;
      return info;
    }
  }
}
