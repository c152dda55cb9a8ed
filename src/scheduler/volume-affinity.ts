/**
 * Volume affinity: a task is scheduled on the node that has its plain volume, because anywhere else
 * it would get an empty one. Pure.
 */

import { defined } from '../lib/defined.ts';
import type { MoveRoute } from '../model/move.ts';
import type { Node, Task } from '../model/objects.ts';
import { ownLabels } from '../model/service-labels.ts';
import type { ServiceSpec } from '../model/spec.ts';
import { TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { type Home, homeOf, homesOf, startEmptyText, waitText } from '../tasks/home.ts';
import { activeMoves, copyOn, failedMoveOf, markedFor, routeText, usesAny } from '../tasks/moves.ts';
import { hostnameOf } from '../tasks/name.ts';
import { isGone } from '../tasks/recovered-volumes.ts';
import { isOnNode, isWanted } from '../tasks/task.ts';
import { plainVolumes, volumesOf } from '../tasks/volumes.ts';
import type { ClusterIndex } from './cluster-index.ts';
import type { FilterName } from './filters.ts';
import { mustLeave, planLeaving } from './move-plan.ts';
import type { NodeInfo } from './node-info.ts';
import { reason } from './refusal-text.ts';
import { type Placement, placeAt, refusalAt } from './schedule.ts';

export interface Waiting {
  readonly task: Task;
  readonly volume: string;
  readonly err: string;
  /** End of the wait, in ms since the epoch. Infinity if no delay is running. */
  readonly until: number;
  /** The move that would end the wait. It has not begun. */
  readonly route?: MoveRoute;
  /** Why the volume cannot follow the task. */
  readonly obstacle?: string;
}

export interface Returned {
  readonly placed: readonly Placement[];
  readonly waiting: readonly Waiting[];
  /** Any node will do for these. */
  readonly free: readonly Task[];
}

export interface HomeContext {
  readonly view: ClusterView;
  readonly index: ClusterIndex;
  readonly now: number;
  /** Absent: the service was removed. */
  readonly spec: ServiceSpec | undefined;
}

/** `tasks` share service and spec version. */
export function sendHome(tasks: readonly Task[], context: HomeContext): Returned {
  const hasVolume = tasks[0]?.spec.ContainerSpec.Mounts?.some(({ Type }) => Type === 'volume');
  if (hasVolume !== true) return { placed: [], waiting: [], free: tasks };
  const placed: Placement[] = [];
  const waiting: Waiting[] = [];
  const free: Task[] = [];
  for (const task of tasks) {
    // A removed service's task is about to go, too. Until then it must not start empty.
    if (context.spec === undefined && plainVolumes(context.view, task).length > 0) continue;
    const { info, wait, returning = task } = wayHome(task, context);
    if (wait !== undefined) waiting.push(wait);
    else if (info === undefined || placeAt(info, returning) !== undefined) free.push(task);
    else placed.push({ task: returning, nodeId: info.node.id, generic: info.assignedTo(task.id) });
  }
  return { placed, waiting, free };
}

interface Way {
  readonly info?: NodeInfo;
  readonly wait?: Waiting;
  /** The task as it goes back to a node that its volume failed to leave. */
  readonly returning?: Task;
}

/** The home of a pending task, if it has one, and its wait for that node, if it waits. */
export function wayHome(task: Task, context: HomeContext): Way {
  const { view, index, now, spec } = context;
  const home = spec && homeOf(view, task, spec);
  const info = home && index.get(home.nodeId);
  if (home === undefined || info === undefined) return {};
  const hasFailed = home.isOwn && mustLeave(task, info) && failedMoveOf(view, task, home.nodeId);
  const returning = { ...task, returnsTo: home.nodeId };
  if (hasFailed && mayReturn(view, returning, info)) return { info, returning };
  const moving = waitForMove(task, home, info, context);
  if (moving.wait !== undefined) return { info, wait: moving.wait };
  const { obstacle } = moving;
  const wait = (err: string, until = Number.POSITIVE_INFINITY) =>
    until > now ? { info, wait: { task, volume: home.volume, err, until, ...defined({ obstacle }) } } : { info };
  const marked = markedFor(task, info.node);
  if (marked !== undefined && !home.isOwn) return {};
  const doubt = home.isOwn && info.node.status.state !== 'down' ? doubtText(task, info.node) : undefined;
  if (doubt !== undefined) return wait(doubt);
  const refusal = refusalAt(info, task);
  if (refusal === undefined) {
    const writer = home.isOwn ? otherWriter(view, task, home.nodeId) : undefined;
    return writer === undefined ? { info } : wait(`waiting for task ${writer.id}, which has its volume, to stop`);
  }
  const text = waitText(info.node, home.volume, refusalText(info.node, refusal));
  // An update must not replace a healthy task by one with an empty volume.
  if (task.handover === 'start-first' && refusalAt(info, { ...task, handover: 'stop-first' }) === undefined)
    return wait(`${text}: the old task must stop first, so update with --force --update-order stop-first`);
  const delayMs = hasFailed ? undefined : ownLabels.failoverDelay.read(spec?.Labels);
  const until = waitsUntil(task, { ...home, node: info.node, refusal }, delayMs);
  return wait(home.isOwn ? `${text}; ${startEmptyText(task)}${obstacleText(obstacle)}` : text, until);
}

/** Why the node may not have the task's present data. */
function doubtText(task: Task, node: Node): string | undefined {
  const copy = volumesOf(task, node)
    .map(({ name }) => copyOn(node, name))
    .find((one) => one?.mark ?? one?.isUnconfirmed);
  if (copy === undefined) return undefined;
  if (copy.isUnconfirmed) return waitText(node, copy.name, 'it has not reported since the recovery');
  if (!isGone(copy))
    return `${waitText(node, copy.name, 'but only as a copy that a move left')}; ${startEmptyText(task)}`;
  const text = waitText(node, copy.name, 'by the backup, but it has moved or was deleted since');
  return `${text}; to start it empty instead: tscluster volume rm --node ${hostnameOf(node)} ${copy.name}`;
}

/** A failed move has stopped the slot's task, and nothing but the reason to leave is in the way. */
function mayReturn(view: ClusterView, task: Task, info: NodeInfo): boolean {
  return (
    task.jobIteration === undefined &&
    !view.tasksOfSlot(task.serviceId, task.slot).some(isOnNode) &&
    !activeMoves(view).some(({ phase, volumes }) => phase !== 'copying' && usesAny(task, volumes)) &&
    (doubtText(task, info.node) ?? otherWriter(view, task, info.node.id) ?? refusalAt(info, task)) === undefined
  );
}

export function obstacleText(obstacle: string | undefined): string {
  return obstacle === undefined ? '' : `; the volume cannot move: ${obstacle}`;
}

/** No failover delay ends this wait: the data is on its way. */
function waitForMove(task: Task, home: Home, info: NodeInfo, context: HomeContext) {
  const { view } = context;
  const waitFor = (route: MoveRoute): Waiting => ({
    ...{ task, volume: home.volume, until: Number.POSITIVE_INFINITY },
    err: `moving ${routeText(view, route)}`,
  });
  const leaves = home.isOwn && mustLeave(task, info);
  const move = activeMoves(view).find((one) => [one.from, one.to].includes(home.nodeId) && usesAny(task, one.volumes));
  if (move !== undefined) {
    const mayStart = move.phase === 'copying' && refusalAt(info, task) === undefined;
    return mayStart || (move.phase === 'undoing' && info.node.status.state === 'down') ? {} : { wait: waitFor(move) };
  }
  if (!leaves) return {};
  const plan = planLeaving(context, task, info.node);
  return 'refusal' in plan ? { obstacle: plan.refusal } : { wait: { ...waitFor(plan), route: plan } };
}

/** The nodes that would not reject these tasks for a copy that a move has marked. */
export function withoutMarked(infos: Iterable<NodeInfo>, [task]: readonly Task[]): Iterable<NodeInfo> {
  if (task === undefined || volumesOf(task, undefined).length === 0) return infos;
  const all = [...infos];
  const open = all.filter(({ node }) => markedFor(task, node) === undefined);
  // If only such a node fits, its rejection says what to do.
  return open.length < all.length && open.some((info) => refusalAt(info, task) === undefined) ? open : all;
}

/**
 * The task that this one would start beside, unasked, on the same files. A node that returns may
 * still run the task that this one was made to replace, and the task of a removed service of the
 * same name may still be stopping.
 */
function otherWriter(view: ClusterView, task: Task, nodeId: string): Task | undefined {
  if (task.desired === TaskState.ready) return undefined;
  const isAsked = (other: Task) => task.handover === 'start-first' && task.replaces === other.id && isWanted(other);
  return [...view.tasksOfNode(nodeId)].find(
    (other) => other.serviceName === task.serviceName && other.slot === task.slot && isOnNode(other) && !isAsked(other),
  );
}

function refusalText({ spec, status }: Node, refusal: FilterName): string {
  if (refusal !== 'ready') return reason(refusal, 1).replace('1 node', 'it');
  if (status.state !== 'ready') return `it is ${status.state}`;
  return spec.Availability === 'drain' ? 'it is drained' : 'it is paused';
}

/** Filters whose refusal is usually temporary. */
const passing: readonly FilterName[] = ['ready', 'resources', 'hostPort'];

/** The shortest wait for a node that is up but full. Tasks that stop often make room soon. */
const roomWaitMs = 5 * 60_000;

interface Refused extends Home {
  readonly node: Node;
  readonly refusal: FilterName;
}

/** `delayMs`: the failover delay, by which the owner allows a start without the data. */
function waitsUntil(task: Task, { node, isOwn, refusal }: Refused, delayMs: number | undefined): number {
  if (isOwn && delayMs === undefined) return Number.POSITIVE_INFINITY;
  const isActive = node.spec.Availability === 'active';
  if (!passing.includes(refusal) || !(isActive || isOwn)) return 0;
  if (node.status.state === 'down') return node.status.since + (delayMs ?? 0);
  if (!isActive) return task.meta.createdAt + (delayMs ?? 0);
  return refusal === 'ready' ? Number.POSITIVE_INFINITY : task.meta.createdAt + Math.max(delayMs ?? 0, roomWaitMs);
}

/** The warning for a task that is assigned to `nodeId` although its data is on another node. */
export function dataWarningAt(nodeId: string, task: Task, view: ClusterView): string | undefined {
  const spec = view.get('service', task.serviceId)?.spec;
  const [home] = spec === undefined ? [] : homesOf(view, task, spec);
  if (home === undefined || home.nodeId === nodeId) return undefined;
  const node = view.get('node', home.nodeId);
  const where = node === undefined ? 'a removed node' : `node ${hostnameOf(node)}`;
  return `moved without its data: volume "${home.volume}" was last used on ${where}`;
}

/** A hypothetical next task of the slot, to run the scheduler on. */
export function successorOf(
  { handover: _, replaces: __, rebalancesTo: ___, returnsTo: ____, ...task }: Task,
  now: number,
): Task {
  const meta = { ...task.meta, createdAt: now };
  return { ...task, id: `${task.id}-next`, meta, nodeId: '', desired: TaskState.ready };
}
