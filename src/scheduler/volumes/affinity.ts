/**
 * Volume affinity: a task is scheduled on the node that has its local volume, because anywhere else
 * it would get an empty one. `decidePlacement` has the decision. `manager/placement` stores its
 * result, with the claims. Pure.
 */

import { defined } from '../../lib/defined.ts';
import { listed } from '../../lib/listed.ts';
import type { Node, Task } from '../../model/objects.ts';
import { ownLabels } from '../../model/services/labels.ts';
import { isOneOff } from '../../model/services/one-off.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ClusterView } from '../../model/view.ts';
import type { Move, MoveSpec } from '../../model/volumes/move.ts';
import { listLockedNodeIds } from '../../model/volumes/volume-lock.ts';
import { hasNamedVolume, listTaskVolumes, writesTo } from '../../tasks/mounts.ts';
import { displayName, hostnameOf } from '../../tasks/name.ts';
import { isDeparting, isOnNode, isWanted } from '../../tasks/task.ts';
import { listNeededSources, mayWriteToBind } from '../../volumes/binds.ts';
import type { VolumeCopy } from '../../volumes/claims.ts';
import {
  findDefect,
  findLostClaim,
  findRecordedCopy,
  listAwaitedNodes,
  listOwners,
  matchesClaim,
} from '../../volumes/claims.ts';
import type { VolumeConsumer } from '../../volumes/consumers.ts';
import { getConsumer, getFailoverDelayMs, mayLiveOn } from '../../volumes/consumers.ts';
import { describeWait } from '../../volumes/data-notes.ts';
import { findHome, findHomes, findPreferredCopy, mayPartFrom } from '../../volumes/home.ts';
import { listLostVolumes } from '../../volumes/lost.ts';
import { describeMoveSpec, findFailedMove, findMarkedVolume, findReported, usesAny } from '../../volumes/moves.ts';
import { listLocks, listOperations, toLockOperation } from '../../volumes/operations.ts';
import { listLocalVolumes } from '../../volumes/ownership.ts';
import type { FilterName } from '../filters.ts';
import type { NodeInfo } from '../node-info.ts';
import { describeRefusal } from '../refusal-text.ts';
import { type Placement, placeAt, refusalAt, scheduleGroup } from '../schedule.ts';
import { placeByBinds } from './binds.ts';
import { placeNewVolumes } from './first-home.ts';
import { mustLeave, needsOtherNode, planLeaving } from './move-plan.ts';
import type { PlacementContext, PlacementRequest, VolumePlacement, VolumeWait, WaitingTask } from './placement.ts';
import { forever, waitForCopy } from './placement.ts';

export interface AffinityResult {
  readonly placed: readonly Placement[];
  readonly waiting: readonly WaitingTask[];
  /** The tasks that may go to any node. */
  readonly free: readonly Task[];
}

/** Places the tasks that their volumes pin to a node. `tasks` share service and spec version. */
export function placeByVolumes(tasks: readonly Task[], context: PlacementContext): AffinityResult {
  const template = tasks[0]?.spec;
  if (template === undefined || !(hasNamedVolume(template) || mayWriteToBind(template)))
    return { placed: [], waiting: [], free: tasks };
  const { view, index, now } = context;
  const placed: Placement[] = [];
  const waiting: WaitingTask[] = [];
  const free: Task[] = [];
  for (const task of tasks) {
    const consumer = getConsumer(view, task, context.spec);
    // The task of a removed service is about to be removed, too. Until then it must not start
    // empty.
    if (consumer === undefined && listLocalVolumes(view, task).length + listNeededSources(view, task).length > 0)
      continue;
    const { info, among, wait, returning = task, leavesBehind } = decidePlacement(task, context);
    if (wait !== undefined) {
      waiting.push({ task, ...wait });
      continue;
    }
    const isHome = info !== undefined && placeAt(info, returning) === undefined;
    const placement = isHome
      ? { task: returning, nodeId: info.node.id, generic: info.assignedTo(task.id) }
      : among && scheduleGroup(excludeMarkedNodes(among, [task]), [task], now, (id) => index.infoOfTask(id)).placed[0];
    if (placement === undefined) free.push(task);
    else {
      placed.push({ ...placement, ...defined({ leavesBehind }) });
      for (const volume of consumer?.own ?? []) context.planned?.set(volume, placement.nodeId);
    }
  }
  return { placed, waiting, free };
}

/** Decides where a pending task has to go for its volumes and binds, or why it waits. */
export function decidePlacement(task: Task, context: PlacementContext): VolumePlacement {
  const { view } = context;
  const consumer = getConsumer(view, task, context.spec);
  // The task's service was removed, so there is no slot to look up.
  if (consumer === undefined) return {};
  const request = { ...context, task, consumer };
  return placeByBinds(request, placeByClaims(request));
}

function placeByClaims(request: PlacementRequest): VolumePlacement {
  const { view, task, consumer } = request;
  // The slot owns no volume, so it can do without its files.
  if (consumer.own.length === 0) {
    const wait = waitForLock(view, task);
    return wait === undefined ? placeOnPreferredNode(request) : { wait };
  }
  const all = findHomes(view, consumer);
  const homes = all.filter((home) => !hasDelayExpired(request, home));
  const leavesBehind = all.filter((home) => !homes.includes(home)).map(({ volume }) => volume);
  // The files are in doubt, lost, moving or being replaced, so no node is safe.
  const wait =
    waitForReports(request, all) ??
    waitForLostVolume(request) ??
    homes.map((home) => waitForFiles(request, home)).find(Boolean) ??
    waitForLock(view, task, homes);
  if (wait !== undefined) return { wait };

  const [home] = homes;
  const info = home && request.index.get(home.node.id);
  // No volume has a node yet, or the failover delay has given up every volume. They all begin
  // together on one node.
  if (home === undefined || info === undefined) return { leavesBehind, ...placeNewVolumes(request, all) };
  const stray = homes.find(({ node }) => node.id !== home.node.id);
  // A container needs all its volumes on one node.
  if (stray !== undefined) return { info, wait: waitForSplitVolumes(request, home, stray) };
  const placement = placeOnVolumeNode(
    request,
    home,
    info,
    Math.max(...homes.map((one) => getDelayToLeaveMs(request, one))),
  );
  // The task goes to its files or waits for them, unless its failover delay lets it start empty.
  return placement === undefined
    ? { leavesBehind: consumer.own, ...placeNewVolumes(request, all) }
    : { leavesBehind, info, ...placement };
}

/**
 * Sends one of several replicas back to its files if it can go there. Otherwise the replica goes
 * elsewhere, since the replicas' copies differ anyway.
 */
function placeOnPreferredNode(request: PlacementRequest): VolumePlacement {
  const { view, index, now, task, consumer } = request;
  const copy = findPreferredCopy(view, consumer);
  const info = copy && index.get(copy.node.id);
  // The slot has no files yet.
  if (copy === undefined || info === undefined) return {};
  const moving = waitForMove(request, copy);
  // The slot's files are on their way to another node.
  if (moving !== undefined) return { info, wait: moving };
  // A move has taken the files away.
  if (findMarkedVolume(task, info.node) !== undefined) return {};
  const refusal = refusalAt(info, task);
  // The node takes the task.
  if (refusal === undefined) return { info };
  const text = describeWait(copy, describeRefusal(task, info.node, refusal));
  const waitsFor = { code: 'node' } as const;
  // Only the task's predecessor is in the way.
  if (needsStopFirst(task, info)) return { info, wait: { err: `${text}: ${stopFirstText}`, until: forever, waitsFor } };
  const delayMs = ownLabels.failoverDelay.read(consumer.spec.Labels) ?? 0;
  const until = info.node.spec.Availability === 'active' ? computeWaitEnd(task, info.node, refusal, delayMs) : 0;
  // The task waits a while for a node that may soon take it, and then goes anywhere.
  return until > now ? { info, wait: { err: text, until, waitsFor } } : {};
}

/**
 * Places a task on the node that has all its volumes, or makes it wait for that node or for a move.
 * Returns undefined if the task's failover delay lets it go without the volumes.
 */
function placeOnVolumeNode(
  request: PlacementRequest,
  home: VolumeCopy,
  info: NodeInfo,
  failoverDelayMs: number,
): VolumePlacement | undefined {
  const { view, now, task, consumer } = request;
  const { node } = info;
  const writer = node.status.state === 'down' ? undefined : findDepartingWriter(request, node);
  const refusal = refusalAt(info, task);
  const leaves = refusal !== undefined && needsOtherNode(view, task, info);
  const hasFailed = leaves && findFailedMove(view, task, node.id) !== undefined;
  const returning = { ...task, returnsTo: node.id };
  // Running on a node that the task should leave is better than an outage.
  if (hasFailed && writer === undefined && mayReturn(view, returning, info)) return { returning };

  // The room and ports that the departing writer holds may be all that keeps the task from this
  // node.
  if (writer !== undefined && !mustLeave(task, info)) {
    const name = displayName(writer, node);
    const err = `waiting for task ${writer.id} of ${name}, which has its volume, to stop`;
    return { wait: { err, until: forever, waitsFor: { code: 'writer', taskId: writer.id } } };
  }
  // The node takes the task, unless a move has left a copy there under the name of a further volume
  // of the task.
  if (refusal === undefined) return defined({ wait: waitForLeftover(request, node) });
  const move = findViableMove(view, home);
  // The volume is leaving the node already.
  if (move?.phase === 'copying') return { wait: buildMoveWait(view, home, move) };
  const plan = leaves ? planLeaving(request, node, consumer.own, task) : undefined;
  // The volume can follow the task to another node.
  if (plan !== undefined && !('refusal' in plan))
    return { wait: { ...buildMoveWait(view, home, plan), neededMove: plan } };

  const text = describeWait(home, describeRefusal(task, node, refusal));
  // Only the task's predecessor is in the way. No failover delay may end this wait.
  if (needsStopFirst(task, info)) return { wait: waitForCopy(home, `${text}: ${stopFirstText}`) };
  // A failed move must not end in an empty start.
  const until = hasFailed ? forever : computeWaitEnd(task, node, refusal, failoverDelayMs);
  // The failover delay is over.
  if (until <= now) return undefined;
  const obstacle = plan?.refusal;
  const wait = waitForCopy(
    home,
    `${text}${describeObstacle(obstacle)}`,
    node.status.state === 'down' ? 'loss' : 'refusal',
  );
  return { wait: { ...wait, until, ...defined({ obstacle }) } };
}

/** Makes the task wait if it would begin a volume where a move has left a copy. */
function waitForLeftover({ task, consumer }: PlacementRequest, node: Node): VolumeWait | undefined {
  const volume = findMarkedVolume(task, node);
  if (volume === undefined || !consumer.own.includes(volume)) return undefined;
  const err = `waiting for node ${hostnameOf(node)}, where a move has left a copy of "${volume}"`;
  return waitForCopy({ volume, node }, err, 'leftover');
}

/** Returns after how many ms the task may leave this copy behind. */
function getDelayToLeaveMs({ view, consumer, task }: PlacementRequest, home: VolumeCopy): number {
  // A one-off must not give up the data of the slot that it takes the place of.
  if (isOneOff(task.serviceLabels)) return forever;
  // The slot can leave alone, so its own delay counts.
  if (mayPartFrom(view, consumer, home)) return getFailoverDelayMs(consumer);
  // All owners have to go along, so all must agree, and only for a node that is down.
  return home.node.status.state === 'down'
    ? Math.max(...[consumer, ...listOwners(view, home)].map(getFailoverDelayMs))
    : forever;
}

/** Whether the home's node has been down for longer than the task has to wait for it. */
function hasDelayExpired(request: PlacementRequest, home: VolumeCopy): boolean {
  const { state, since } = home.node.status;
  return (
    state === 'down' &&
    since + getDelayToLeaveMs(request, home) <= request.now &&
    waitForMove(request, home) === undefined
  );
}

/** Makes the task wait, after a recovery, for the nodes that may have later files (rule 6). */
function waitForReports({ view, consumer }: PlacementRequest, homes: readonly VolumeCopy[]): VolumeWait | undefined {
  for (const volume of consumer.own) {
    const claim = homes.find((home) => home.volume === volume)?.claim;
    // A failover delay gives up what is on nodes that are down.
    const nodes = listAwaitedNodes(view, claim).filter(
      ({ status }) => status.state !== 'down' || getFailoverDelayMs(consumer) === forever || claim?.isDoubtful === true,
    );
    const [node] = nodes;
    if (node === undefined) continue;
    const err = `waiting for node ${listed(nodes.map(hostnameOf))} to report after the recovery, since the latest files of its volume "${volume}" may be there`;
    return waitForCopy({ volume, node }, err, 'reports');
  }
  return undefined;
}

/**
 * Makes the task wait for a volume that no node has (rule 8), until its host is back or a user has
 * decided. `waitForLock` covers the restore of a volume that a node still has.
 */
function waitForLostVolume({ view, consumer }: PlacementRequest): VolumeWait | undefined {
  const [lost] = listLostVolumes(view, consumer);
  if (lost === undefined) return undefined;
  const { volume } = lost;
  const err = `waiting for its volume "${volume}", which no node has`;
  return { err, until: forever, waitsFor: { code: 'volume', volume }, cause: 'loss' };
}

/** Makes the task wait for a home that is moving or has a defect. */
function waitForFiles(request: PlacementRequest, home: VolumeCopy): VolumeWait | undefined {
  const moving = waitForMove(request, home);
  const defect = findDefect(request.view, home);
  // A move explains a mark. For a node that is down, `placeOnVolumeNode` has the better reason.
  if (moving !== undefined || defect === undefined || home.node.status.state === 'down') return moving;
  const text = {
    marked: describeWait(home, 'but only as a copy that a move left'),
    superseded: describeWait(home, 'but another node has had a later copy'),
    missing: `waiting for its volume "${home.volume}", whose folder is missing on node ${hostnameOf(home.node)}: mount its disk, put the files back, or import them`,
  }[defect];
  return waitForCopy(home, text, 'loss');
}

/**
 * Makes the task wait for a move that is past its first copy. No failover delay ends this wait: the
 * data is on its way.
 */
function waitForMove({ view }: PlacementRequest, copy: VolumeCopy): VolumeWait | undefined {
  const move = findViableMove(view, copy);
  return move === undefined || move.phase === 'copying' ? undefined : buildMoveWait(view, copy, move);
}

/** Finds the copy's move, unless the move waits for nodes which may never return. */
function findViableMove(view: ClusterView, { volume, node }: VolumeCopy): Move | undefined {
  return listOperations(view, volume, node.id).find(({ move, givesWay }) => move !== undefined && !givesWay)?.move;
}

/**
 * Makes the task wait while its volume is replaced (rule 9), unless the task is bound to a node
 * with other files.
 */
export function waitForLock(view: ClusterView, task: Task, homes: readonly VolumeCopy[] = []): VolumeWait | undefined {
  const node = view.get('node', task.nodeId);
  const lock = listLocks(view).find((one) => {
    const bound = node ?? (homes.find(({ volume }) => volume === one.volume) ?? homes[0])?.node;
    return usesAny(task, [one.volume], bound) && (bound === undefined || listLockedNodeIds(one).includes(bound.id));
  });
  if (lock === undefined) return undefined;
  return { err: toLockOperation(view, lock).text, until: forever, waitsFor: { code: 'move', volume: lock.volume } };
}

/**
 * Makes a task wait whose volumes are on two nodes, and asks for the move that unites them, if
 * possible on the node of the task's first home.
 */
function waitForSplitVolumes(request: PlacementRequest, home: VolumeCopy, stray: VolumeCopy): VolumeWait {
  const { view, task, consumer } = request;
  const move = findViableMove(view, home) ?? findViableMove(view, stray);
  // One of the volumes is moving already.
  if (move !== undefined) return buildMoveWait(view, stray, move);
  const down = [home, stray].find(({ node }) => node.status.state === 'down');
  // A move needs both nodes.
  if (down !== undefined) {
    const until = down.node.status.since + getDelayToLeaveMs(request, down);
    return { ...waitForCopy(down, describeWait(down, 'it is down'), 'loss'), until };
  }
  const plans = [
    planLeaving(request, stray.node, [stray.volume], task, home.node),
    planLeaving(request, home.node, [home.volume], task, stray.node),
  ];
  // If the task cannot use a volume's node, and the volume cannot join the other one, the volume
  // moves to a third node first.
  for (const { node, volume } of [home, stray])
    if (!mayLiveOn(consumer, node) || node.spec.Availability === 'drain')
      plans.push(planLeaving(request, node, [volume], task));
  const neededMove = plans.find((plan): plan is MoveSpec => !('refusal' in plan));
  if (neededMove !== undefined) return { ...buildMoveWait(view, stray, neededMove), neededMove };
  // Neither volume can move, so a user has to decide.
  const obstacle = [...new Set(plans.flatMap((plan) => ('refusal' in plan ? plan.refusal : [])))].join('; ');
  const text = describeWait(stray, `but its volume "${home.volume}" is on node ${hostnameOf(home.node)}`);
  return { ...waitForCopy(stray, `${text}${describeObstacle(obstacle)}`, 'split'), obstacle };
}

function buildMoveWait(view: ClusterView, { volume }: VolumeCopy, neededMove: MoveSpec): VolumeWait {
  return { err: `moving ${describeMoveSpec(view, neededMove)}`, until: forever, waitsFor: { code: 'move', volume } };
}

/**
 * Whether the task may go back to the node that its volume failed to leave: the slot's last task
 * has stopped, and nothing but the reason to leave is in the way.
 */
function mayReturn(view: ClusterView, task: Task, info: NodeInfo): boolean {
  return (
    task.jobIteration === undefined &&
    !view.tasksOfSlot(task.serviceId, task.slot).some(isOnNode) &&
    refusalAt(info, task) === undefined
  );
}

const stopFirstText = 'the old task must stop first, so update with --force --update-order stop-first';

/**
 * Whether only the predecessor of a start-first task keeps it from the node. An update must not
 * replace a healthy task by one with an empty volume.
 */
function needsStopFirst(task: Task, info: NodeInfo): boolean {
  return task.handover === 'start-first' && refusalAt(info, { ...task, handover: 'stop-first' }) === undefined;
}

export function describeObstacle(obstacle: string | undefined): string {
  return obstacle === undefined ? '' : `; the volume cannot move: ${obstacle}`;
}

/** Leaves out the nodes that would reject these tasks for a copy that a move has marked. */
export function excludeMarkedNodes(infos: Iterable<NodeInfo>, [task]: readonly Task[]): Iterable<NodeInfo> {
  if (task === undefined || listTaskVolumes(task, undefined).length === 0) return infos;
  const all = [...infos];
  const open = all.filter(({ node }) => findMarkedVolume(task, node) === undefined);
  // If only a node with a marked copy fits, keep all nodes: that node's rejection says what to do.
  return open.length < all.length && open.some((info) => refusalAt(info, task) === undefined) ? open : all;
}

/**
 * Finds a task that has to stop, but may still write the files that the pending task would start on
 * (rule 4).
 */
function findDepartingWriter({ view, task, consumer, isFinal }: PlacementRequest, node: Node): Task | undefined {
  if (isFinal !== true) return undefined;
  return [...view.tasksOfNode(node.id)].find((other) => {
    if (!isOnNode(other) || !usesAny(other, consumer.own)) return false;
    if (other.serviceId === task.serviceId && other.slot === task.slot) {
      // Within one slot, the task waits for the other one except in two cases: the task is delayed,
      // so the orchestrator starts it only once the slot is free, or start-first asks for both
      // tasks to run.
      const isPair = task.replaces === other.id || other.replaces === task.id;
      const isAsked = task.handover === 'start-first' && isPair && isWanted(other);
      return task.desired !== TaskState.ready && !isAsked;
    }
    return isDeparting(view, other) && consumer.own.some((volume) => writesTo(other, volume));
  });
}

/** Filters whose refusal is usually temporary. */
const temporaryFilters: readonly FilterName[] = ['ready', 'resources', 'hostPort'];

/** The shortest wait for a node that is up but full. Tasks that stop often make room soon. */
const roomWaitMs = 5 * 60_000;

/**
 * Returns until when the task waits for a node that refuses it. `delayMs` is the failover delay, by
 * which a user allows a start without the data.
 */
function computeWaitEnd(task: Task, node: Node, refusal: FilterName, delayMs: number): number {
  // No user has allowed a start without the data.
  if (delayMs === forever) return forever;
  // Waiting would not help.
  if (!temporaryFilters.includes(refusal)) return 0;
  // The delay counts from the node's failure.
  if (node.status.state === 'down') return node.status.since + delayMs;
  // The node is drained or paused, so the delay counts from when the task began to wait.
  if (node.spec.Availability !== 'active') return task.meta.createdAt + delayMs;
  // A node that is reconnecting will be ready or down soon. A full node may get room.
  return refusal === 'ready' ? forever : task.meta.createdAt + Math.max(delayMs, roomWaitMs);
}

/** Returns the warning for a task that gets this node although its data is, or was, on another. */
export function warnOfDataLeftBehind(
  view: ClusterView,
  consumer: VolumeConsumer,
  node: Node,
): Pick<Task, 'dataWarning' | 'removedHost'> {
  for (const volume of consumer.claimable) {
    const last = consumer.own.includes(volume)
      ? findHome(view, consumer, volume)
      : findRecordedCopy(view, consumer, volume);
    const text = `moved without its data: volume "${volume}" was last used on`;
    if (last !== undefined && last.node.id !== node.id) return { dataWarning: `${text} node ${hostnameOf(last.node)}` };
    const lost = findLostClaim(view, consumer, volume);
    if (lost !== undefined && !matchesClaim(lost, findReported(node, volume)))
      return { dataWarning: `${text} a removed node`, removedHost: lost.hostname };
  }
  return {};
}
