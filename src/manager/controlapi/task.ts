/** Gives a slot another home: a node with another copy of its volume, or with none. */

import { ClusterError, invalid, refused } from '../../lib/errors.ts';
import { listed } from '../../lib/listed.ts';
import { effectiveRestartPolicy } from '../../model/defaults.ts';
import { find, lookup } from '../../model/lookup.ts';
import type { Node, Task } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { ClusterIndex, explanation, isReady, scheduleGroup } from '../../scheduler/index.ts';
import { successorOf } from '../../tasks/imagined.ts';
import { displayName, hostnameOf } from '../../tasks/name.ts';
import { isOnNode, isWanted } from '../../tasks/task.ts';
import { writesTo } from '../../tasks/volumes.ts';
import { listAwaitedBackups } from '../../volumes/backups.ts';
import type { VolumeCopy } from '../../volumes/claims.ts';
import { findDefect, getCopy, hasFiles, isOutOfReach } from '../../volumes/claims.ts';
import type { VolumeConsumer } from '../../volumes/consumers.ts';
import { mayLiveOn } from '../../volumes/consumers.ts';
import { findDataWait, listOwningSlots } from '../../volumes/data-notes.ts';
import { findHomes, listOtherWriters, mayGiveUp, mayPartFrom } from '../../volumes/home.ts';
import { findMarkedVolume } from '../../volumes/moves.ts';
import { listBlockingOperations, refuseDuring } from '../../volumes/operations.ts';
import { askToLeave } from '../store/leave.ts';
import type { Transaction } from '../store/port.ts';
import { pointHistoryAt, recordSlot, transferClaim } from '../volumes/claims.ts';
import type { Handler } from './context.ts';

export const moveTask: Handler<'task.move'> = ({ store }, request) =>
  store.transact((tx) => {
    const { withoutData } = request;
    if (request.node === undefined && !withoutData)
      throw invalid('name a node that has a copy of the volume (--node), or start the task empty (--without-data)');
    const consumer = findSlot(tx, request.task);
    const homes = findHomes(tx, consumer);
    refuseDuring(consumer.own.flatMap((volume) => listBlockingOperations(tx, volume)));
    const node = request.node === undefined ? undefined : lookup(tx, 'node', request.node);
    const lost = listAwaitedBackups(tx, consumer).map(({ volume }) => volume);
    // A repeated request has nothing left to do.
    if (node !== undefined && !withoutData && lost.length === 0 && homes.every((home) => isAt(tx, home, node)))
      return { hostname: hostnameOf(node) };
    const nodes =
      node === undefined ? listEmptyNodes(tx, consumer, homes, lost) : [checkTarget(tx, consumer, node, withoutData)];
    const target = chooseNode(tx, nodes, consumer.task, tx.now);
    for (const task of tx.tasksOfSlot(consumer.task.serviceId, consumer.task.slot)) {
      if (!isWanted(task) || !isOnNode(task)) continue;
      if (effectiveRestartPolicy(task.spec.RestartPolicy).condition === 'none')
        throw refused(
          `${consumer.spec.Name} has the restart condition "none", so no task would follow: change it first`,
        );
      askToLeave(tx, task, { reason: 'volume' });
    }
    for (const home of homes) if (!isAt(tx, home, target)) switchCopy(tx, consumer, home, target);
    for (const copy of lost.map((volume) => getCopy(tx, target, volume)))
      recordSlot(tx, consumer, copy, hasCopy(tx, copy) ? 'bound' : 'chosen');
    pointHistoryAt(tx, consumer, target);
    return { hostname: hostnameOf(target) };
  });

function isAt(view: ClusterView, home: VolumeCopy, node: Node): boolean {
  return home.node.id === node.id && findDefect(view, home) === undefined;
}

/**
 * Gives the slot the copy on this node instead of its home. The other consumers go along, unless
 * they would give up files that they can still use.
 */
function switchCopy(tx: Transaction, consumer: VolumeConsumer, home: VolumeCopy, node: Node): void {
  const target = getCopy(tx, node, home.volume);
  const state = hasCopy(tx, target) ? 'bound' : 'chosen';
  const writers = mayGiveUp(tx, consumer, home) ? [] : listOtherWriters(tx, consumer, home);
  const isReturn = state === 'bound' && target.claim === undefined && writesTo(consumer.task, home.volume);
  if (writers.length === 0 || isReturn) transferClaim(tx, home, node, state);
  else if (!mayPartFrom(tx, consumer, home)) {
    const names = listed(writers.map(({ slot }) => slot));
    throw refused(`${consumer.slot} has to stay with the files that ${names} writes: move the volume, or that task`);
  }
  recordSlot(tx, consumer, target, state);
}

function hasCopy(view: ClusterView, copy: VolumeCopy): boolean {
  return hasFiles(view, copy) || copy.claim?.state === 'bound';
}

/** Finds the slot that `reference` names: `SERVICE.SLOT`, or the id of a task. */
function findSlot(view: ClusterView, reference: string): VolumeConsumer {
  const [, name, number] = /^([^.]+)\.(\d+)$/.exec(reference) ?? [];
  const task = name === undefined ? find(view, 'task', reference) : undefined;
  if (name === undefined && task === undefined)
    throw new ClusterError('not_found', `task ${reference} not found: give its id, or a name such as db.1`);
  const service = lookup(view, 'service', name ?? task?.serviceId ?? '');
  const consumer = listOwningSlots(view, service).find((one) => one.task.slot === (task?.slot ?? Number(number)));
  if (consumer === undefined || findHomes(view, consumer).length + listAwaitedBackups(view, consumer).length === 0)
    throw refused(
      `${reference} has no local volume of its own on any node, so there is no copy to choose: a constraint or a drain moves such a task`,
    );
  return consumer;
}

/**
 * Lists the nodes on which a waiting task would start without the volumes that it waits for. `lost`
 * has those that only a backup has.
 */
function listEmptyNodes(
  view: Transaction,
  consumer: VolumeConsumer,
  homes: readonly VolumeCopy[],
  lost: readonly string[],
): readonly Node[] {
  // The command may be run after the node has returned.
  if (findDataWait(view, consumer, view.now) === undefined)
    throw refused(`${consumer.slot} does not wait for its data: to leave the data all the same, add --node`);
  // A leftover is no substitute for an awaited backup.
  const gone = homes.filter((home) => isOutOfReach(view, home) || (lost.includes(home.volume) && !home.claim));
  // It keeps the volumes that it can reach.
  const kept = gone.length + lost.length === 0 ? undefined : homes.find((home) => !gone.includes(home));
  if (kept !== undefined && kept.node.spec.Availability !== 'active') {
    const host = hostnameOf(kept.node);
    throw refused(
      `${consumer.slot} keeps its volume "${kept.volume}" on node ${host}, which takes no tasks: use "tscluster node update --availability active ${host}" first`,
    );
  }
  const left = kept === undefined ? homes : gone;
  const candidates = kept === undefined ? [...view.list('node')] : [kept.node];
  const open = candidates.filter(
    (node) =>
      findMarkedVolume(consumer.task, node) === undefined &&
      ![...left.map(({ volume }) => volume), ...lost].some((volume) => hasCopy(view, getCopy(view, node, volume))),
  );
  // The copies are the obstacle then, and not the nodes that are down or drained.
  if (open.length === 0 || (candidates.some(isReady) && !open.some(isReady)))
    throw refused(`${displayName(consumer.task, undefined)} cannot move: ${describeCopies(candidates, consumer.task)}`);
  // A disk that is mounted again would hide the new files.
  const others = open.filter(
    (node) => isReady(node) && mayLiveOn(consumer, node) && !left.some((home) => home.node.id === node.id),
  );
  return others.length > 0 ? others : open;
}

/** Returns the node, or refuses it unless it has what the user asked for: a copy, or none. */
function checkTarget(view: ClusterView, { task, slot, own }: VolumeConsumer, node: Node, withoutData: boolean): Node {
  const host = hostnameOf(node);
  const marked = findMarkedVolume(task, node);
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
function chooseNode(view: ClusterView, nodes: readonly Node[], task: Task, now: number): Node {
  const index = ClusterIndex.of(nodes, view.list('task'), now);
  const { placed, refusals } = scheduleGroup(index.infos(), [successorOf(task, now)], now);
  const node = nodes.find(({ id }) => id === placed[0]?.nodeId);
  if (node !== undefined) return node;
  throw refused(`${displayName(task, undefined)} cannot move: ${explanation(refusals)}`);
}

/** Says what to do if each available node has a copy. One that a move left cannot be chosen. */
function describeCopies(nodes: readonly Node[], task: Task): string {
  const choose = 'no available node is without a copy of its volume: choose one with --node';
  for (const node of nodes) {
    const marked = isReady(node) ? findMarkedVolume(task, node) : undefined;
    if (marked !== undefined)
      return `${choose}, or delete a copy that a move left, if you need none of its files: tscluster volume rm --node ${hostnameOf(node)} ${marked}`;
  }
  return choose;
}
