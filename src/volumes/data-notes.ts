/** What users have to know about the data of a service, and what they can do. Pure. */

import { groupBy } from '../lib/group-by.ts';
import { listed } from '../lib/listed.ts';
import { replicasOf } from '../model/defaults.ts';
import { isJobSpec } from '../model/job.ts';
import type { Node, Service } from '../model/objects.ts';
import type { ClusterView } from '../model/view.ts';
import { getHostname, hostnameOf } from '../tasks/name.ts';
import { currentTask, slotsOf } from '../tasks/slot.ts';
import { isKept, isLive, isLost, waitOf } from '../tasks/task.ts';
import { isPerSlot, ownsVolume } from '../tasks/volumes.ts';
import { findBackupRecord, offerRestore } from './backups.ts';
import type { VolumeCopy } from './claims.ts';
import { findRecordedCopy, findReplacement, hasFiles, isOutOfReach, listCopies, listOwners } from './claims.ts';
import type { VolumeConsumer } from './consumers.ts';
import { getConsumer, isPinnedApart, isWritingOwner, listSharers, mayLiveOn } from './consumers.ts';
import { findHomes, listOtherWriters, mayGiveUp, mayPartFrom } from './home.ts';
import { findActiveMove } from './moves.ts';
/** Says that a task waits for its home. `why` is what keeps it from there. */
export function describeWait({ node, volume }: VolumeCopy, why: string): string {
  return `waiting for node ${hostnameOf(node)}, which has its volume "${volume}" (${why})`;
}

export function offerEmptyStart(slot: string): string {
  return `to start it empty instead: tscluster task move --without-data ${slot}`;
}

/**
 * Says, as the end of a sentence, how to go on from an outdated copy. After a recovery, a node that
 * has not reported may have the current one, and then nothing need be lost.
 */
export function adviseOnOutdatedCopy(view: ClusterView, { volume, reported }: VolumeCopy): string {
  const silent = view.unreportedNodes().map(hostnameOf);
  if (silent.length > 0)
    return `; the later files may be on node ${listed(silent.slice(0, 3))}: start it, or remove a node that is gone for good with "tscluster node rm"`;
  if (reported?.mark?.state !== 'old') return '';
  return `; to use that copy, which lacks what was written since, delete worker/volumes/${volume}/mark.json in that node's data directory`;
}

/** Says, as the end of a sentence, how the slot can start without its home. */
export function adviseOnWait(view: ClusterView, consumer: VolumeConsumer, home: VolumeCopy, now: number): string {
  const backup = isOutOfReach(view, home) ? findBackupRecord(view, home) : undefined;
  return `${backup === undefined ? '' : `; ${offerRestore(backup, now)}`}${adviseOnEmptyStart(view, consumer, home)}`;
}

/**
 * Offers an empty start, and names all who would lose their files by it. A slot that cannot decide
 * that names those who can.
 */
function adviseOnEmptyStart(view: ClusterView, consumer: VolumeConsumer, home: VolumeCopy): string {
  const writers = listOtherWriters(view, consumer, home);
  const advice = `; ${offerEmptyStart(consumer.slot)}`;
  if (writers.length === 0) return advice;
  const names = listed(writers.map(({ slot }) => slot));
  if (mayGiveUp(view, consumer, home)) return `${advice} (then ${names} will start empty, too)`;
  if (mayPartFrom(view, consumer, home)) return advice;
  const stays = `; it stays with the files of ${names}`;
  const wakers = writers.filter((writer) => mayGiveUp(view, writer, home)).map((writer) => findWaker(view, writer));
  // A writer with a task waits too, and its own problem shows the ways on.
  if (wakers.length === 0 || wakers.includes(undefined)) return stays;
  return `${stays}; only a writer can give them up, so give it a task: ${wakers[0]}`;
}

/** Finds the command that gives the slot a task. Undefined: it needs none. */
function findWaker(view: ClusterView, { spec, task }: VolumeConsumer): string | undefined {
  if (view.serviceByName(spec.Name)?.stopped === true) return `tscluster service start ${spec.Name}`;
  const slots = new Set([...view.tasksOfService(task.serviceId)].filter(isKept).map(({ slot }) => slot));
  if (slots.has(task.slot)) return undefined;
  // New replicas take the lowest free slots, and scaling down may have kept higher ones.
  const needed = task.slot + [...slots].filter((slot) => slot > task.slot).length;
  return needed > replicasOf(spec) ? `tscluster service scale ${spec.Name}=${needed}` : undefined;
}

/** A slot, one of its volumes, and the node that a note is about. */
export interface DataNote {
  readonly slot: string;
  readonly volume: string;
  readonly node: Node | undefined;
  readonly text: string;
}

/** Lists the service's slots that own a volume and have a task, each with its current one. */
export function listOwningSlots(view: ClusterView, service: Service): readonly VolumeConsumer[] {
  if (!ownsVolume(view, service.spec)) return [];
  return slotsOf(view.tasksOfService(service.id), (id) => view.get('node', id)).flatMap(({ tasks }) => {
    const task = currentTask(tasks);
    return (task && getConsumer(view, task)) ?? [];
  });
}

/** Says which data the slot waits for, or returns undefined if it waits for none. */
export function findDataWait(view: ClusterView, consumer: VolumeConsumer, now: number): DataNote | undefined {
  const { slot, task } = consumer;
  const { code, volume = '', nodeId = '' } = waitOf(task) ?? {};
  // The scheduler has stored the reason.
  if (code === 'volume') return { slot, volume, node: view.get('node', nodeId), text: task.status.err };
  // A task on a silent node stays wanted, so its slot waits without a pending task.
  if (!isLive(task) || !isLost(task, view.get('node', task.nodeId))) return undefined;
  const home = findHomes(view, consumer).find(({ node }) => node.id === task.nodeId);
  if (home === undefined) return undefined;
  const text = `${describeWait(home, `it is ${home.node.status.state}`)}${adviseOnWait(view, consumer, home, now)}`;
  return { slot, volume: home.volume, node: home.node, text };
}

/** Describes the other copies of the slot's volumes, unless they are apart by design. */
export function describeOtherCopies(view: ClusterView, consumer: VolumeConsumer): readonly DataNote[] {
  return consumer.own.flatMap((volume) => {
    const home = findRecordedCopy(view, consumer, volume);
    if (home === undefined || findActiveMove(view, volume) !== undefined) return [];
    return listCopies(view, volume).flatMap((other) => {
      const exists = other.claim?.state === 'bound' || hasFiles(view, other);
      const text =
        exists && other.node.id !== home.node.id ? describeOtherCopy(view, consumer, home, other) : undefined;
      return text === undefined ? [] : { slot: consumer.slot, volume, node: other.node, text };
    });
  });
}

function describeOtherCopy(
  view: ClusterView,
  consumer: VolumeConsumer,
  home: VolumeCopy,
  other: VolumeCopy,
): string | undefined {
  const { slot } = consumer;
  const { volume } = home;
  const host = hostnameOf(other.node);
  // A host that joined again is two nodes, and both copies are then the same folder.
  if (host === hostnameOf(home.node)) {
    return (
      `${slot} has its volume "${volume}" on two nodes named ${host}, and uses that of ${home.node.id}; ` +
      'if they are one host, remove no volume, but the node that is down'
    );
  }
  const uses = `${slot} uses its volume "${volume}" on node ${hostnameOf(home.node)}`;
  const takeIt = `tscluster task move --node ${host} ${slot}`;
  const owners = listOwners(view, other);
  if (owners.length > 0) {
    const writers = owners.filter((owner) => isWritingOwner(owner, volume));
    // Writers that are pinned apart are meant to have a copy each.
    if (isWritingOwner(consumer, volume) && isPinnedApart(view, consumer, writers)) return undefined;
    const names = listed(owners.map((owner) => owner.slot));
    const split = `${uses}, and does not see the files that ${names} has under this name on node ${host}`;
    return writers.length === 0 ? split : `${split}; to use those instead: ${takeIt}`;
  }
  const isReplaced = findReplacement(view, other) !== undefined;
  // Replicas or a global service are meant to have a copy on each node.
  if (!isReplaced && listSharers(view, consumer, volume).some(({ own }) => !own.includes(volume))) return undefined;
  // The commands below need that node.
  if (other.node.status.state === 'down')
    return `${uses}, and node ${host} has another copy, but is down; removing that node gives the copy up`;
  const text = `${uses}, and node ${host} has another copy; to return to that copy: ${takeIt}`;
  // The other copy may be all that is left of the data, and only its owner can tell.
  const look = `${text}; to see what it holds: tscluster volume export --node ${host} ${volume} | tar -tv`;
  const remove = `if you are sure that you need none of it: tscluster volume rm --node ${host} ${volume}`;
  return isReplaced ? `${look}; ${remove}` : look;
}

/**
 * Warns of slots with a volume each that share a node: the members of a database are meant to
 * outlive one. `consumers` are the slots of one service. `targets` has, by slot, the node that a
 * plan moves it to.
 */
export function warnOfSharedHosts(
  view: ClusterView,
  consumers: readonly VolumeConsumer[],
  targets: ReadonlyMap<string, string> = new Map(),
): readonly string[] {
  if (consumers.length < 2) return [];
  const members = consumers.filter(
    ({ task, own, spec }) => !isJobSpec(spec) && own.every((volume) => isPerSlot(task, volume)),
  );
  const byNode = groupBy(members, ({ slot, task }) => targets.get(slot) ?? task.nodeId);
  const shared = [...byNode].filter(([nodeId, together]) => nodeId !== '' && together.length > 1);
  return shared.flatMap(([nodeId, together]) => {
    const last = together.at(-1);
    const isFree = ({ id, status, spec }: Node) =>
      !byNode.has(id) && status.state === 'ready' && spec.Availability === 'active';
    const free = last && [...view.list('node')].find((node) => isFree(node) && mayLiveOn(last, node));
    // The cluster is too small for a node each, which its owner knows.
    if (last === undefined || free === undefined) return [];
    const names = listed(together.map(({ slot }) => slot));
    const verb = targets.size === 0 ? 'share' : 'will share';
    return `${names} have a volume each but ${verb} node ${getHostname(view, nodeId)}, so they fail together; to part them: tscluster volume move ${last.own[0]} ${hostnameOf(free)}`;
  });
}
