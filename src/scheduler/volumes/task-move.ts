/** Checks and plans `task move`, for the command and for the advice that names it. Pure. */

import { ClusterError, invalid, refused } from '../../lib/errors.ts';
import { listed } from '../../lib/listed.ts';
import { effectiveRestartPolicy } from '../../model/defaults.ts';
import { find, lookup } from '../../model/lookup.ts';
import type { ControlRequest } from '../../model/messages/control.ts';
import type { Node, Task } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import type { ClaimState } from '../../model/volumes/claim.ts';
import { imagineSuccessor } from '../../tasks/hypothetical-task.ts';
import { writesTo } from '../../tasks/mounts.ts';
import { displayName, hostnameOf } from '../../tasks/name.ts';
import { currentTask } from '../../tasks/slot.ts';
import { isInSlot, isOnNode, isWanted } from '../../tasks/task.ts';
import type { VolumeCopy } from '../../volumes/claims.ts';
import { findDefect, getCopy, hasFiles, isOutOfReach } from '../../volumes/claims.ts';
import type { VolumeConsumer } from '../../volumes/consumers.ts';
import { getConsumer, mayLiveOn } from '../../volumes/consumers.ts';
import { findDataWait, listOwningSlots } from '../../volumes/data-notes.ts';
import { findHomes, listOtherWriters, mayGiveUp, mayPartFrom } from '../../volumes/home.ts';
import { listLostVolumes } from '../../volumes/lost.ts';
import { findMarkedVolume } from '../../volumes/moves.ts';
import { listBlockingOperations, refuseDuring } from '../../volumes/operations.ts';
import { ownsVolume } from '../../volumes/ownership.ts';
import { isReady } from '../node-info.ts';
import { explanation } from '../refusal-text.ts';
import { placeAt, scheduleGroup } from '../schedule.ts';
import { type MoveContext } from './move-plan.ts';

export interface TaskMovePlan {
  readonly consumer: VolumeConsumer;
  readonly target: Node;
  /** The slot has these copies already, so nothing is left to do. */
  readonly isRepeated: boolean;
  readonly leaving: readonly Task[];
  readonly switches: readonly CopySwitch[];
  /** The volumes that no node has, and the states of their new claims. */
  readonly lost: readonly { readonly volume: string; readonly state: ClaimState }[];
}

/** The slot gets the target's copy instead of `home`. */
interface CopySwitch {
  readonly home: VolumeCopy;
  readonly state: ClaimState;
  /** The other consumers go along. */
  readonly takesAll: boolean;
}

/**
 * Plans `task move`: the slot's new node, the tasks that stop, and the claims that change. Errors:
 * `invalid`, `not_found`, `conflict`, `failed_precondition`.
 */
export function planTaskMove(context: MoveContext, request: ControlRequest<'task.move'>): TaskMovePlan {
  const { view } = context;
  const { withoutData } = request;
  if (request.node === undefined && !withoutData)
    throw invalid('name a node that has a copy of the volume (--node), or start the task empty (--without-data)');
  const consumer = findSlot(view, request.task);
  const homes = findHomes(view, consumer);
  refuseDuring(consumer.own.flatMap((volume) => listBlockingOperations(view, volume)));
  const node = request.node === undefined ? undefined : lookup(view, 'node', request.node);
  const lost = listLostVolumes(view, consumer).map(({ volume }) => volume);
  if (node !== undefined && !withoutData && lost.length === 0 && homes.every((home) => isAt(view, home, node)))
    return { consumer, target: node, isRepeated: true, leaving: [], switches: [], lost: [] };
  // A slot that takes another copy of a lost volume keeps those in reach. Moves unite them.
  const stays = (home: VolumeCopy) => !lost.includes(home.volume) && !isOutOfReach(view, home);
  const staying = lost.length > 0 && !withoutData ? homes.filter(stays) : [];
  const own = consumer.own.filter((volume) => !staying.some((home) => home.volume === volume));
  const nodes =
    node === undefined
      ? listEmptyNodes(view, consumer, homes, lost)
      : [checkTarget(view, { ...consumer, own }, node, withoutData)];
  const left = homes.filter((home) => !staying.includes(home));
  const target = chooseNode(context, nodes, consumer.task);
  return {
    consumer,
    target,
    isRepeated: false,
    leaving: listLeavingTasks(view, consumer),
    switches: left.filter((home) => !isAt(view, home, target)).map((home) => planSwitch(view, consumer, home, target)),
    lost: lost.map((volume) => ({ volume, state: hasCopy(view, getCopy(view, target, volume)) ? 'bound' : 'chosen' })),
  };
}

/** Lists the slot's tasks that the move stops. Errors: `failed_precondition`. */
export function listLeavingTasks(view: ClusterView, { task, spec: { Name } }: VolumeConsumer): readonly Task[] {
  const leaving = view.tasksOfSlot(task.serviceId, task.slot).filter(isWanted).filter(isOnNode);
  if (leaving.some(({ spec }) => effectiveRestartPolicy(spec.RestartPolicy).condition === 'none'))
    throw refused(`${Name} has the restart condition "none", so no task would follow: change it first`);
  return leaving;
}

function isAt(view: ClusterView, home: VolumeCopy, node: Node): boolean {
  return home.node.id === node.id && findDefect(view, home) === undefined;
}

/**
 * Plans the slot's switch from `home` to the node's copy. The other consumers go along, unless they
 * would give up files that they can still use.
 */
function planSwitch(view: ClusterView, consumer: VolumeConsumer, home: VolumeCopy, node: Node): CopySwitch {
  const target = getCopy(view, node, home.volume);
  const state = hasCopy(view, target) ? 'bound' : 'chosen';
  const writers = mayGiveUp(view, consumer, home) ? [] : listOtherWriters(view, consumer, home);
  const isReturn = state === 'bound' && target.claim === undefined && writesTo(consumer.task, home.volume);
  const takesAll = writers.length === 0 || isReturn;
  if (takesAll || mayPartFrom(view, consumer, home)) return { home, state, takesAll };
  const names = listed(writers.map(({ slot }) => slot));
  throw refused(`${consumer.slot} has to stay with the files that ${names} writes: move the volume, or that task`);
}

function hasCopy(view: ClusterView, copy: VolumeCopy): boolean {
  return hasFiles(view, copy) || copy.claim?.state === 'bound';
}

/**
 * Finds the task of the slot that `reference` names: `SERVICE.SLOT`, or the id of a task. Errors:
 * `not_found`.
 */
export function findCurrentTask(view: ClusterView, reference: string): Task | undefined {
  const [, name, number] = /^([^.]+)\.(\d+)$/.exec(reference) ?? [];
  const task = name === undefined ? find(view, 'task', reference) : undefined;
  if (name === undefined && task === undefined)
    throw new ClusterError('not_found', `task ${reference} not found: give its id, or a name such as db.1`);
  const service = lookup(view, 'service', name ?? task?.serviceId ?? '');
  return currentTask(view.tasksOfSlot(service.id, task?.slot ?? Number(number)).filter(isInSlot));
}

function findSlot(view: ClusterView, reference: string): VolumeConsumer {
  const current = findCurrentTask(view, reference);
  const consumer = current && getConsumer(view, current);
  if (
    consumer === undefined ||
    !ownsVolume(view, consumer.spec) ||
    findHomes(view, consumer).length + listLostVolumes(view, consumer).length === 0
  )
    throw refused(
      `${reference} has no local volume of its own on any node, so there is no copy to choose: a constraint or a drain moves such a task`,
    );
  return consumer;
}

/**
 * Lists the nodes on which a waiting task would start without the volumes that it waits for. `lost`
 * has those that no node has.
 */
function listEmptyNodes(
  view: ClusterView,
  consumer: VolumeConsumer,
  homes: readonly VolumeCopy[],
  lost: readonly string[],
): readonly Node[] {
  // A leftover copy is no substitute for a lost volume.
  const gone = homes.filter((home) => isOutOfReach(view, home) || (lost.includes(home.volume) && !home.claim));
  // A slot that has ended, or waits for its migration, will wait for its data next.
  const willWait = !isOnNode(consumer.task) && gone.length + lost.length > 0;
  // Refuse if the slot no longer waits: the user may run the command after the node has returned.
  if (!willWait && findDataWait(view, consumer) === undefined)
    throw refused(`${consumer.slot} does not wait for its data: to leave the data all the same, add --node`);
  // The slot keeps the volumes that it can reach.
  const staying = gone.length + lost.length === 0 ? undefined : homes.find((home) => !gone.includes(home));
  if (staying !== undefined && staying.node.spec.Availability !== 'active') {
    const host = hostnameOf(staying.node);
    throw refused(
      `${consumer.slot} keeps its volume "${staying.volume}" on node ${host}, which takes no tasks: use "tscluster node update --availability active ${host}" first`,
    );
  }
  const left = staying === undefined ? homes : gone;
  const candidates = staying === undefined ? [...view.list('node')] : [staying.node];
  const open = candidates.filter(
    (node) =>
      findMarkedVolume(consumer.task, node) === undefined &&
      ![...left.map(({ volume }) => volume), ...lost].some((volume) => hasCopy(view, getCopy(view, node, volume))),
  );
  // The copies are the obstacle then, and not the nodes that are down or drained.
  if (open.length === 0 || (candidates.some(isReady) && !open.some(isReady)))
    throw refused(`${displayName(consumer.task, undefined)} cannot move: ${describeCopies(candidates, consumer.task)}`);
  // Prefer a node that the slot does not leave: a disk that is mounted there again would hide the
  // new files.
  const others = open.filter(
    (node) => isReady(node) && mayLiveOn(consumer, node) && !left.some((home) => home.node.id === node.id),
  );
  return others.length > 0 ? others : open;
}

/** Returns the node, or refuses it unless it has what the user asked for: a copy, or none. */
function checkTarget(view: ClusterView, { slot, own }: VolumeConsumer, node: Node, withoutData: boolean): Node {
  const host = hostnameOf(node);
  const marked = own.find((volume) => getCopy(view, node, volume).reported?.mark !== undefined);
  if (marked !== undefined)
    throw refused(
      `node ${host} has a copy of "${marked}" that a move left: to bring the data there, use tscluster volume move ${marked} ${host}`,
    );
  const hasAll = own.every((volume) => hasCopy(view, getCopy(view, node, volume)));
  if (hasAll && withoutData)
    throw refused(`node ${host} has a copy of volume "${own[0]}": to use it, leave out --without-data`);
  if (!hasAll && !withoutData)
    throw refused(`node ${host} has no copy of the volumes of ${slot}: to start it empty there, add --without-data`);
  return node;
}

/** Chooses a node with room for the task's successor, before any task stops. */
export function chooseNode({ view, index, now }: MoveContext, nodes: readonly Node[], task: Task): Node {
  const successor = imagineSuccessor(view, task, now);
  // An earlier command may have chosen a node for another slot, whose task is not there yet.
  const service = view.get('service', task.serviceId);
  const expected = (service === undefined ? [] : listOwningSlots(view, service)).flatMap((other) => {
    const isAway = other.task.slot !== task.slot && index.infoOfTask(other.task.id) === undefined;
    const info = isAway ? index.get(findHomes(view, other)[0]?.node.id ?? '') : undefined;
    const next = imagineSuccessor(view, other.task, now);
    return info !== undefined && placeAt(info, next) === undefined ? { nodeId: info.node.id, task: next } : [];
  });
  const { placed, refusals } = scheduleGroup(
    nodes.flatMap(({ id }) => index.get(id) ?? []),
    [successor],
    now,
  );
  for (const one of [...placed, ...expected]) index.release(one.nodeId, one.task.id);
  const node = nodes.find(({ id }) => id === placed[0]?.nodeId);
  if (node !== undefined) return node;
  throw refused(`${displayName(task, undefined)} cannot move: ${explanation(refusals)}`);
}

/** Says what to do if each available node has a copy. A copy that a move left cannot be chosen. */
function describeCopies(nodes: readonly Node[], task: Task): string {
  const choose = 'no available node is without a copy of its volume: choose one with --node';
  for (const node of nodes) {
    const marked = isReady(node) ? findMarkedVolume(task, node) : undefined;
    if (marked !== undefined)
      return `${choose}, or delete a copy that a move left, if you need none of its files: tscluster volume rm --node ${hostnameOf(node)} ${marked}`;
  }
  return choose;
}
