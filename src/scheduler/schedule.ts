/**
 * Finds nodes for equal tasks. The algorithm filters every node once, then gives each task to the
 * best node of the least used spread branch. It costs nodes + tasks × log(nodes), whatever the
 * order of events. Ties break by a hash of node and service, never at random. Unfit nodes get a
 * second round, for the tasks that are left: if unfitness were merely a score, they would win
 * wherever their branch is the emptiest.
 */

import { hashOf, mixed } from '../lib/hash.ts';
import type { Task } from '../model/objects.ts';
import type { GenericResource } from '../model/spec.ts';
import { spreadLevels, spreadValue } from '../model/values/constraint.ts';
import type { ClusterIndex } from './cluster-index.ts';
import type { Filter, FilterName } from './filters.ts';
import { filtersFor, firstRefusal } from './filters.ts';
import { Heap } from './heap.ts';
import type { NodeInfo } from './node-info.ts';
import { faultyAfterFailures, groupKey, tenthsOf } from './node-info.ts';
import type { Refusals } from './refusal-text.ts';

export interface Placement {
  readonly task: Task;
  readonly nodeId: string;
  /** The generic resources that the task gets. */
  readonly generic: readonly GenericResource[];
  /** The volumes that the task may start without, because its failover delay is over. */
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

/** Assigns the task to a node, and returns that node. Undefined: none fits. */
type Placer = (task: Task) => NodeInfo | undefined;

/**
 * Chooses a node for each task, and reserves the task's resources there at once. `tasks` must share
 * a service and spec version, and `infos` must belong to one index. `infoOfTask` finds a
 * predecessor's node.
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
  const createPlacer = (areUnfit: boolean, avoided: readonly string[] = []): Placer => {
    const ranking = prepareRanking(sample, nodes, now);
    const isEligible = (info: NodeInfo) =>
      info.isUnfit === areUnfit && !avoided.includes(info.node.id) && passesAll(filters, info);
    const root = buildSpreadTree(nodes, levels, { ranking, isEligible, count: tasks.length });
    return (task: Task) => {
      const oldNode = task.replaces === undefined ? undefined : infoOfTask(task.replaces);
      return (
        root.place(task, filters) ??
        (oldNode?.isUnfit === areUnfit && !avoided.includes(oldNode.node.id)
          ? placeOnPredecessorNode(task, filters, oldNode)
          : undefined)
      );
    };
  };
  let placeOnSound: Placer | undefined;
  let placeOnUnfit: Placer | undefined;
  // Another node may get the image that these were denied. The verdict on the slot's failed starts
  // relies on this order.
  const placeOnUntried: Placer = (task) => {
    const denied = task.failedStarts?.deniedNodeIds ?? [];
    const info = denied.length === 0 ? undefined : createPlacer(false, denied)(task);
    // The ranking for the other tasks does not count this one.
    if (info !== undefined) placeOnSound = undefined;
    return info;
  };
  const placed: Placement[] = [];
  const unplaced: Task[] = [];
  for (const task of tasks) {
    const info =
      placeAsPlanned(task, filters, nodes) ??
      placeOnUntried(task) ??
      (placeOnSound ??= createPlacer(false))(task) ??
      (placeOnUnfit ??= createPlacer(true))(task);
    if (info === undefined) unplaced.push(task);
    else placed.push({ task, nodeId: info.node.id, generic: info.assignedTo(task.id) });
  }
  return { placed, unplaced, refusals: unplaced.length === 0 ? new Map() : countRefusals(filters, nodes) };
}

/** Assigns the task to the node that a rebalancing chose, if it still fits there. */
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
  const fitsAlready = passesAll(filters, info);
  const refusal = fitsAlready ? undefined : findHandoverRefusal(task, filters, info);
  if (refusal !== undefined) return refusal;
  info.take(task, fitsAlready || task.handover === 'start-first' ? undefined : task.replaces);
  return undefined;
}

/** Returns the filter that refuses the task on this node. Unlike `placeAt`, it reserves nothing. */
export function refusalAt(info: NodeInfo, task: Task): FilterName | undefined {
  const filters = filtersFor(task);
  return passesAll(filters, info) ? undefined : findHandoverRefusal(task, filters, info);
}

/**
 * Returns the filter that refuses the task even without its predecessor's reservation. With
 * start-first both tasks run at once, so only `maxReplicas` ignores the predecessor.
 */
function findHandoverRefusal(task: Task, filters: readonly Filter[], info: NodeInfo): FilterName | undefined {
  const { handover, replaces } = task;
  const [withoutOld, withOld] = handover === 'start-first' ? splitOffReplicaLimit(filters) : [filters, []];
  const refusal = firstRefusal(withOld, info);
  if (refusal !== undefined || replaces === undefined) return refusal ?? firstRefusal(withoutOld, info);
  return info.without(replaces, () => firstRefusal(withoutOld, info));
}

function passesAll(filters: readonly Filter[], info: NodeInfo): boolean {
  return firstRefusal(filters, info) === undefined;
}

/**
 * Assigns the task to its predecessor's node, if it fits there once the predecessor has stopped.
 * With stop-first, the two never run together. With start-first both run for a moment, so only the
 * limit per node may be exceeded, and only here: one task too many is better than an update that
 * never ends.
 */
function placeOnPredecessorNode(task: Task, filters: readonly Filter[], info: NodeInfo): NodeInfo | undefined {
  const { handover, replaces } = task;
  if (handover === undefined || replaces === undefined) return undefined;
  const [withoutOld, withOld] = handover === 'stop-first' ? [filters, []] : splitOffReplicaLimit(filters);
  if (!passesAll(withOld, info) || !info.without(replaces, () => passesAll(withoutOld, info))) return undefined;
  info.take(task, handover === 'stop-first' ? replaces : undefined);
  return info;
}

/** Splits the filters into the limit of replicas per node, and all others. */
function splitOffReplicaLimit(filters: readonly Filter[]): [readonly Filter[], readonly Filter[]] {
  const isLimit = ({ name }: Filter) => name === 'maxReplicas';
  return [filters.filter(isLimit), filters.filter((filter) => !isLimit(filter))];
}

/** Counts for each filter the nodes that it is the first to refuse. */
function countRefusals(filters: readonly Filter[], nodes: readonly NodeInfo[]): Refusals {
  const counts = new Map<FilterName, number>();
  for (const info of nodes) {
    const name = firstRefusal(filters, info);
    if (name !== undefined) counts.set(name, (counts.get(name) ?? 0) + 1);
  }
  return counts;
}

/**
 * A node with its sort keys, in their order. They are cached because there are many comparisons.
 */
interface Candidate {
  info: NodeInfo;
  /**
   * The node passes the filters, and belongs to this round: that of sound nodes, or of unfit ones.
   */
  isEligible: boolean;
  /** How often this version of the service has failed on the node lately. */
  failures: number;
  /** The node's active tasks of this service. */
  serviceTaskCount: number;
  /** `reservedShare` in whole tenths, so that small differences do not outweigh `taskCount`. */
  reservedTenths: number;
  /** The node's active tasks of all services. */
  taskCount: number;
  /** The reserved share of the node's CPU or memory, whichever is larger. */
  reservedShare: number;
  /** Breaks ties, in another order for each service. */
  hash: number;
}

/** What the sort keys need to know about the tasks that are being placed. */
interface Ranking {
  readonly serviceId: string;
  readonly serviceHash: number;
  readonly failureKey: string;
  readonly now: number;
  /** Tasks of the service, on the nodes that have any. */
  readonly counts: ReadonlyMap<NodeInfo, number> | undefined;
}

function prepareRanking({ serviceId, specVersion }: Task, [first]: readonly NodeInfo[], now: number): Ranking {
  const counts = first?.getCountsByNode(serviceId);
  return { serviceId, serviceHash: hashOf(serviceId), failureKey: groupKey({ serviceId, specVersion }), now, counts };
}

function newCandidate(info: NodeInfo, isEligible: boolean): Candidate {
  return {
    info,
    isEligible,
    failures: 0,
    hash: 0,
    serviceTaskCount: 0,
    reservedTenths: 0,
    taskCount: 0,
    reservedShare: 0,
  };
}

function fillSortKeys(candidate: Candidate, { serviceHash, failureKey, now, counts }: Ranking): Candidate {
  const { info } = candidate;
  candidate.failures = info.failures(failureKey, now);
  candidate.hash = mixed(info.idHash, serviceHash);
  candidate.serviceTaskCount = counts?.get(info) ?? 0;
  candidate.reservedShare = info.reservedShare;
  candidate.reservedTenths = tenthsOf(candidate.reservedShare);
  candidate.taskCount = info.taskCount;
  return candidate;
}

/** Refreshes the sort keys after the node got another task. */
function refreshSortKeys(candidate: Candidate, serviceId: string): Candidate {
  candidate.serviceTaskCount = candidate.info.countActiveTasks(serviceId);
  candidate.reservedShare = candidate.info.reservedShare;
  candidate.reservedTenths = tenthsOf(candidate.reservedShare);
  candidate.taskCount = candidate.info.taskCount;
  return candidate;
}

interface Selection {
  readonly ranking: Ranking;
  readonly isEligible: (info: NodeInfo) => boolean;
  /** How many tasks are to be placed. */
  readonly count: number;
}

/** Groups the nodes by the labels that the service spreads over, with one level for each label. */
function buildSpreadTree(nodes: readonly NodeInfo[], levels: readonly string[], selection: Selection): Branch {
  const { ranking, isEligible } = selection;
  if (levels.length === 0) return new Leaf(selectBestNodes(nodes, selection), ranking);
  const candidates = nodes.map((info) => fillSortKeys(newCandidate(info, isEligible(info)), ranking));
  return buildBranch(candidates, levels, ranking);
}

/**
 * Selects the best `count` eligible nodes. `count` tasks never need more nodes, because each task
 * changes only its own node.
 */
function selectBestNodes(nodes: readonly NodeInfo[], { ranking, isEligible, count }: Selection): readonly Candidate[] {
  const leading: Candidate[] = [];
  let worstFirst: Heap<Candidate> | undefined;
  // A candidate that has lost is reused, so that no object is allocated for each node.
  let spare: Candidate | undefined;
  for (const info of nodes) {
    if (!isEligible(info)) continue;
    const candidate = spare ?? newCandidate(info, true);
    candidate.info = info;
    fillSortKeys(candidate, ranking);
    spare = undefined;
    if (leading.length < count) {
      leading.push(candidate);
      continue;
    }
    worstFirst ??= new Heap(leading, (a, b) => ranksBefore(b, a));
    const worst = worstFirst.top;
    if (worst !== undefined && ranksBefore(candidate, worst)) worstFirst.replaceTop(candidate);
    spare = worst !== undefined && worstFirst.top !== worst ? worst : candidate;
  }
  return worstFirst?.items ?? leading;
}

/**
 * Whether `one` should get the next task rather than `other`. A node where the service keeps
 * failing comes last. Among the rest, spreading the service matters more than an even load.
 */
function ranksBefore(one: Candidate, other: Candidate): boolean {
  if (one.failures >= faultyAfterFailures || other.failures >= faultyAfterFailures) {
    if (one.failures !== other.failures) return one.failures < other.failures;
  }
  if (one.serviceTaskCount !== other.serviceTaskCount) return one.serviceTaskCount < other.serviceTaskCount;
  if (one.reservedTenths !== other.reservedTenths) return one.reservedTenths < other.reservedTenths;
  if (one.taskCount !== other.taskCount) return one.taskCount < other.taskCount;
  if (one.reservedShare !== other.reservedShare) return one.reservedShare < other.reservedShare;
  return one.hash < other.hash;
}

/** A part of the spread tree: the nodes that agree in the labels of all levels above it. */
interface Branch {
  /** How many tasks of the service the branch's nodes have. */
  readonly count: number;
  /** The node that would get the branch's next task. Undefined: no node is left. */
  readonly best: Candidate | undefined;
  /** Assigns the task to a node of the branch, and returns that node. Undefined: none fits. */
  place(task: Task, filters: readonly Filter[]): NodeInfo | undefined;
}

function buildBranch(candidates: readonly Candidate[], levels: readonly string[], ranking: Ranking): Branch {
  const [level, ...deeper] = levels;
  if (level === undefined) return new Leaf(candidates, ranking);
  const groups = new Map<string, Candidate[]>();
  for (const one of candidates) {
    const value = spreadValue(level, one.info.node) ?? '';
    const group = groups.get(value);
    if (group === undefined) groups.set(value, [one]);
    else group.push(one);
  }
  return new Fork(Array.from(groups.values(), (members) => buildBranch(members, deeper, ranking)));
}

/** A branch of the last level. It gives each task to its best node. */
class Leaf implements Branch {
  count: number;
  readonly #heap: Heap<Candidate>;
  readonly #serviceId: string;

  constructor(candidates: readonly Candidate[], { serviceId }: Ranking) {
    this.#serviceId = serviceId;
    // A full node counts for its branch as well; a node that is down or drained does not.
    this.count = candidates.reduce(
      (sum, { info, serviceTaskCount }) => sum + (serviceTaskCount > 0 && info.keepsTasks ? serviceTaskCount : 0),
      0,
    );
    this.#heap = new Heap(
      candidates.filter((one) => one.isEligible),
      ranksBefore,
    );
  }

  get best(): Candidate | undefined {
    return this.#heap.top;
  }

  place(task: Task, filters: readonly Filter[]): NodeInfo | undefined {
    for (;;) {
      const best = this.#heap.pop();
      if (best === undefined) return undefined;
      if (firstRefusal(filters, best.info) !== undefined) continue;
      best.info.take(task);
      this.#heap.push(refreshSortKeys(best, this.#serviceId));
      this.count += 1;
      return best.info;
    }
  }
}

/**
 * Whether branch `one` gets the next task before `other`. The branch with the fewest tasks goes
 * first, and among equals the one with the best node.
 */
function goesBefore(one: Branch, other: Branch): boolean {
  if (one.count !== other.count) return one.count < other.count;
  return one.best !== undefined && (other.best === undefined || ranksBefore(one.best, other.best));
}

/** A branch with one child for each value of a label. */
class Fork implements Branch {
  count: number;
  readonly #heap: Heap<Branch>;

  constructor(children: readonly Branch[]) {
    this.count = children.reduce((sum, child) => sum + child.count, 0);
    this.#heap = new Heap(
      children.filter(({ best }) => best !== undefined),
      goesBefore,
    );
  }

  get best(): Candidate | undefined {
    return this.#heap.top?.best;
  }

  place(task: Task, filters: readonly Filter[]): NodeInfo | undefined {
    for (;;) {
      const child = this.#heap.pop();
      if (child === undefined) return undefined;
      const info = child.place(task, filters);
      if (info === undefined) continue;
      this.#heap.push(child);
      this.count += 1;
      return info;
    }
  }
}
