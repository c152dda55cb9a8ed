/**
 * Plans the moves that restore the scheduler's spread. A task moves only to a place that is
 * strictly emptier than its own would be without it, so moves cannot go on for ever. Pure.
 */

import { movesMax, type RebalanceMove, type RebalancePlan } from '../model/cluster/rebalancing.ts';
import { effectiveRestartPolicy, replicasOf } from '../model/defaults.ts';
import { isExclusive } from '../model/lease.ts';
import type { Service, Task } from '../model/objects.ts';
import { type Advised, addAdvice, offerCommand } from '../model/problem-text.ts';
import { isPaused, isUpdating } from '../model/releases/update.ts';
import { ownLabels } from '../model/services/labels.ts';
import type { ServiceSpec } from '../model/spec.ts';
import { spreadLevels, spreadValue } from '../model/values/constraint.ts';
import type { ClusterView } from '../model/view.ts';
import { listDataVolumes, listDeclaredVolumes } from '../model/volumes/anonymous-mounts.ts';
import { isDataMount, isHostResource } from '../model/volumes/data.ts';
import { safeUpdateConfig } from '../model/volumes/data-folders.ts';
import { leavingSince } from '../tasks/leave.ts';
import { displayName, hostnameOf } from '../tasks/name.ts';
import { followedBy } from '../tasks/neighbours.ts';
import { isRunningOn, isWanted } from '../tasks/task.ts';
import { isSettled } from '../tasks/up-to-date.ts';
import { listLocalVolumes } from '../volumes/ownership.ts';
import { ClusterIndex } from './cluster-index.ts';
import { fitsElsewhere } from './elsewhere.ts';
import { filtersFor, firstRefusal } from './filters.ts';
import { faultyAfterFailures, groupKey, type NodeInfo } from './node-info.ts';

/** Says why no task of the service may move now, or returns undefined if its tasks may move. */
export function whyStays(view: ClusterView, service: Service): string | undefined {
  const { spec } = service;
  if (spec.Mode.Replicated === undefined) return spec.Mode.Global === undefined ? 'it is a job' : 'it is global';
  if (!ownLabels.rebalance.read(spec.Labels)) return 'it has x-rebalance: false';
  if (spec.EndpointSpec?.Ports?.some(({ PublishMode }) => PublishMode === 'host')) return 'it has a host port';
  if (isExclusive(spec.Labels)) return 'it is exclusive';
  if (effectiveRestartPolicy(spec.TaskTemplate.RestartPolicy).condition === 'none')
    return 'its restart condition is "none"';
  const tasks = wantedOf(view, service);
  if (isUpdating(service) || isPaused(service) || !tasks.every((task) => isSettled(task, service)))
    return 'it is in an update';
  const isSteady = (task: Task) => {
    const node = view.get('node', task.nodeId);
    return isRunningOn(task, node) && leavingSince(task) === undefined;
  };
  if (tasks.length !== replicasOf(spec) || !tasks.every(isSteady)) return 'not all its tasks are running in place';
  return tasks[0] && whyPinned(view, tasks[0], spec);
}

function whyPinned(view: ClusterView, task: Task, { Labels, UpdateConfig }: ServiceSpec): string | undefined {
  if (task.spec.Networks?.some(({ Target }) => (view.get('network', Target)?.spec.Name ?? Target) === 'host'))
    return 'it uses the ports of its host';
  const { ContainerSpec: container } = task.spec;
  const { Mounts = [] } = container;
  if (Mounts.some(isHostResource)) return 'it uses devices or sockets of its host';
  const written = Mounts.filter(isDataMount);
  const isLocal = written.some(({ Type, Source = '' }) => Type !== 'volume' || Source.includes('.Node'));
  // Even replicas that keep no anonymous volume need not lose their files for a better spread.
  const anonymous = task.status.container?.anonymousVolumes ?? listDeclaredVolumes(container);
  const mayLose = listDataVolumes({ container, labels: Labels }, anonymous).length > 0;
  if (isLocal || mayLose || listLocalVolumes(view, task).length > 0)
    return 'its data is stored on the nodes where it runs';
  const { order } = safeUpdateConfig({ Labels, TaskTemplate: task.spec }, UpdateConfig);
  const mayOverlap = written.length === 0 || order === 'start-first';
  return mayOverlap ? undefined : 'it writes to a volume, and its update order is stop-first';
}

function wantedOf(view: ClusterView, { id }: Service): Task[] {
  return [...view.tasksOfService(id)].filter(isWanted);
}

/** Returns a warning if one node has all replicas, although rebalancing would change that. */
export function crowding(view: ClusterView, service: Service): Advised | undefined {
  let first: Task | undefined;
  for (const task of replicasOf(service.spec) > 1 ? view.tasksOfService(service.id) : []) {
    if (!isWanted(task)) continue;
    first ??= task;
    if (task.nodeId !== first.nodeId) return undefined;
  }
  const node = first && view.get('node', first.nodeId);
  if (first === undefined || node?.spec.Availability !== 'active') return undefined;
  if (whyStays(view, service) !== undefined || !fitsElsewhere(view, service, first)) return undefined;
  const { Name: name } = service.spec;
  const spread = offerCommand('to spread them', `tscluster rebalance ${name}`);
  return addAdvice(`All replicas of ${name} are on node ${hostnameOf(node)}`, [spread]);
}

export interface RebalanceScope {
  readonly services: readonly Service[];
  readonly now: number;
  /** Ids of nodes that get no task. */
  readonly avoided?: { has(nodeId: string): boolean };
}

/**
 * Plans the moves of a rebalancing. It first spreads each service, and then evens out the nodes
 * without harming that spread.
 */
export function planRebalance(view: ClusterView, { services, now, avoided }: RebalanceScope): RebalancePlan {
  const judged = services.map((service) => ({ service, reason: whyStays(view, service) }));
  const Skipped = judged.flatMap(({ service, reason }) =>
    reason ? [{ Name: service.spec.Name, Reason: reason }] : [],
  );
  const groups = judged
    .filter(({ reason }) => reason === undefined)
    .map(({ service }) => wantedOf(view, service).map((task) => ({ ...task, spec: service.spec.TaskTemplate })));
  if (groups.length === 0) return { Moves: [], Skipped };
  const index = ClusterIndex.of(view.list('node'), view.list('task'), now);
  const targets = index.infos().filter(({ node, isUnfit }) => !isUnfit && avoided?.has(node.id) !== true);
  const Moves: RebalanceMove[] = [];
  const moveOne = (tasks: Task[], byLoad: boolean) => {
    const found = Moves.length < movesMax ? bestMove(tasks, { index, targets, now, byLoad }) : undefined;
    if (found === undefined) return false;
    const { task, from, to } = found;
    tasks.splice(tasks.indexOf(task), 1);
    index.changeTask(task, { ...task, nodeId: to.node.id });
    const hosts = { From: hostnameOf(from.node), To: hostnameOf(to.node) };
    Moves.push({ TaskID: task.id, Name: displayName(task, undefined), NodeID: to.node.id, ...hosts });
    return true;
  };
  // Followed services do not move for load alone. Their followers would come along and tip the
  // balance again, so the next plan would move them back.
  const followed = new Set([...view.list('service')].flatMap(({ spec }) => followedBy(spec)));
  const unfollowed = groups.filter(([task]) => !followed.has(task?.serviceName.toLowerCase() ?? ''));
  for (const byLoad of [false, true]) {
    for (let open = byLoad ? unfollowed : groups; open.length > 0;)
      open = open.filter((tasks) => moveOne(tasks, byLoad));
  }
  return { Moves, Skipped };
}

interface Search {
  readonly index: ClusterIndex;
  readonly targets: readonly NodeInfo[];
  readonly now: number;
  /** A node's total number of tasks is a reason to move, too. */
  readonly byLoad: boolean;
}

/**
 * Finds the best move of one task, from the fullest place to the emptiest. `tasks` are the tasks of
 * one service that may still move.
 */
function bestMove(
  tasks: readonly Task[],
  { index, targets, now, byLoad }: Search,
): { readonly task: Task; readonly from: NodeInfo; readonly to: NodeInfo } | undefined {
  const [sample] = tasks;
  if (sample === undefined) return undefined;
  const { branchesOf, loadOf } = spreadOf(sample, index);
  const filters = filtersFor(sample);
  // Within a branch, the emptiest node is the same wherever the task comes from.
  const emptiest = new Map<string | undefined, NodeInfo>();
  for (const info of targets) {
    const branch = branchesOf(info).at(-1);
    const best = emptiest.get(branch);
    if (best !== undefined && compare(loadOf(info), loadOf(best)) >= 0) continue;
    const isFaulty = info.failures(groupKey(sample), now) >= faultyAfterFailures;
    if (!isFaulty && firstRefusal(filters, info) === undefined) emptiest.set(branch, info);
  }
  const sources = [...new Map(tasks.map((task) => [task.nodeId, task])).values()].flatMap((task) => {
    const from = index.get(task.nodeId);
    return from?.isReady === true ? [{ task, from, load: loadOf(from, from) }] : [];
  });
  for (const { task, from, load } of sources.sort((one, other) => compare(other.load, one.load))) {
    const [to] = [...emptiest.values()].sort((one, other) => compare(loadOf(one, from), loadOf(other, from)));
    if (to === undefined || compare(loadOf(to, from), load) >= 0) continue;
    const spreads = compare(loadOf(to, from).slice(0, -1), load) < 0;
    if (spreads || (byLoad && to.reservedTenths <= from.without(task.id, () => from.reservedTenths)))
      return { task, from, to };
  }
  return undefined;
}

interface Spread {
  /** Returns the spread branches that a node is in, outermost first. */
  readonly branchesOf: (info: NodeInfo) => readonly string[];
  /**
   * Returns a node's load: the service's tasks in each of the node's branches and on the node, then
   * all tasks of the node. One task on the node `from` does not count.
   */
  readonly loadOf: (info: NodeInfo, from?: NodeInfo) => readonly number[];
}

function spreadOf({ spec, serviceId }: Task, index: ClusterIndex): Spread {
  const levels = spreadLevels(spec.Placement);
  const branchesOf = ({ node }: NodeInfo) =>
    levels.map((level) => spreadValue(level, node)).map((_, at, values) => JSON.stringify(values.slice(0, at + 1)));
  const counts = new Map<string, number>();
  for (const [info, count] of index.infos()[0]?.getCountsByNode(serviceId) ?? [])
    for (const branch of branchesOf(info)) counts.set(branch, (counts.get(branch) ?? 0) + count);
  const loadOf = (info: NodeInfo, from?: NodeInfo) => {
    const left = from === undefined ? [] : branchesOf(from);
    const inBranches = branchesOf(info).map((branch) => (counts.get(branch) ?? 0) - Number(left.includes(branch)));
    return [
      ...inBranches,
      info.countActiveTasks(serviceId) - Number(info === from),
      info.taskCount - Number(info === from),
    ];
  };
  return { branchesOf, loadOf };
}

/** Compares two loads number by number. The first difference decides. */
function compare(one: readonly number[], other: readonly number[]): number {
  for (const [at, value] of one.entries()) if (value !== other[at]) return value - (other[at] ?? 0);
  return 0;
}
