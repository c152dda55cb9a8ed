/** What users have to know about the data of a service. The scheduler adds the advice. Pure. */

import { listed } from '../lib/listed.ts';
import type { Node, Service } from '../model/objects.ts';
import { isJobSpec } from '../model/services/job.ts';
import type { ClusterView } from '../model/view.ts';
import { isPerSlot } from '../tasks/mounts.ts';
import { getHostname, hostnameOf } from '../tasks/name.ts';
import { currentTask, slotsOf } from '../tasks/slot.ts';
import { isLive, isLost, waitOf } from '../tasks/task.ts';
import type { VolumeCopy } from './claims.ts';
import { findRecordedCopy, findReplacement, hasFiles, listCopies, listOwners } from './claims.ts';
import type { VolumeConsumer } from './consumers.ts';
import { getConsumer, isPinnedApart, isWritingOwner, listSharers, mayLiveOn } from './consumers.ts';
import { findHomes } from './home.ts';
import { findActiveMove } from './moves.ts';
import { ownsVolume } from './ownership.ts';
/** Says that a task waits for its home. `why` is what keeps the task from that node. */
export function describeWait({ node, volume }: VolumeCopy, why: string): string {
  return `waiting for node ${hostnameOf(node)}, which has its volume "${volume}" (${why})`;
}

/** A slot, one of its volumes, and the node that a note is about. */
export interface DataNote {
  readonly slot: string;
  readonly volume: string;
  readonly node: Node | undefined;
  readonly text: string;
}

/** Lists the service's slots that own a volume and have a task, each with its current task. */
export function listOwningSlots(view: ClusterView, service: Service): readonly VolumeConsumer[] {
  if (!ownsVolume(view, service.spec)) return [];
  return slotsOf(view.tasksOfService(service.id), (id) => view.get('node', id)).flatMap(({ tasks }) => {
    const task = currentTask(tasks);
    return (task && getConsumer(view, task)) ?? [];
  });
}

/** Says which data the slot waits for, or returns undefined if it waits for none. */
export function findDataWait(view: ClusterView, consumer: VolumeConsumer): DataNote | undefined {
  const { slot, task } = consumer;
  const { code, volume = '', nodeId = '' } = waitOf(task) ?? {};
  // The scheduler has stored the reason.
  if (code === 'volume') return { slot, volume, node: view.get('node', nodeId), text: task.status.err };
  // A task on a silent node stays wanted, so its slot waits without a pending task.
  if (!isLive(task) || !isLost(task, view.get('node', task.nodeId))) return undefined;
  const home = findHomes(view, consumer).find(({ node }) => node.id === task.nodeId);
  if (home === undefined) return undefined;
  const text = describeWait(home, `it is ${home.node.status.state}`);
  return { slot, volume: home.volume, node: home.node, text };
}

export interface OtherCopy extends DataNote {
  readonly home: VolumeCopy;
  readonly other: VolumeCopy;
}

/** Describes the other copies of the slot's volumes, unless they are apart by design. */
export function describeOtherCopies(view: ClusterView, consumer: VolumeConsumer): readonly OtherCopy[] {
  return consumer.own.flatMap((volume) => {
    const home = findRecordedCopy(view, consumer, volume);
    if (home === undefined || findActiveMove(view, volume) !== undefined) return [];
    return listCopies(view, volume).flatMap((other) => {
      const exists = other.claim?.state === 'bound' || hasFiles(view, other);
      const text =
        exists && other.node.id !== home.node.id ? describeOtherCopy(view, consumer, home, other) : undefined;
      return text === undefined ? [] : { slot: consumer.slot, volume, node: other.node, text, home, other };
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
  const owners = listOwners(view, other);
  if (owners.length > 0) {
    const writers = owners.filter((owner) => isWritingOwner(owner, volume));
    // Writers that are pinned apart are meant to have a copy each.
    if (isWritingOwner(consumer, volume) && isPinnedApart(view, consumer, writers)) return undefined;
    const names = listed(owners.map((owner) => owner.slot));
    return `${uses}, and does not see the files that ${names} has under this name on node ${host}`;
  }
  const isReplaced = findReplacement(view, other) !== undefined;
  // Replicas or a global service are meant to have a copy on each node.
  if (!isReplaced && listSharers(view, consumer, volume).some(({ own }) => !own.includes(volume))) return undefined;
  const text = `${uses}, and node ${host} has another copy`;
  return other.node.status.state === 'down' ? `${text}, but is down; removing that node gives the copy up` : text;
}

export interface SharedHost {
  readonly text: string;
  /** Moving this volume to one of the `free` nodes would separate the slots. */
  readonly volume: string;
  readonly free: readonly Node[];
}

/**
 * Warns of slots that have a volume each and share a node, because the members of a database are
 * meant to outlive the loss of one node. `consumers` are the slots of one service. `targets` has,
 * by slot, the node that a plan moves the slot to.
 */
export function warnOfSharedHosts(
  view: ClusterView,
  consumers: readonly VolumeConsumer[],
  targets: ReadonlyMap<string, string> = new Map(),
): readonly SharedHost[] {
  if (consumers.length < 2) return [];
  const members = consumers.filter(
    ({ task, own, spec }) => !isJobSpec(spec) && own.every((volume) => isPerSlot(task, volume)),
  );
  const byNode = Map.groupBy(members, ({ slot, task }) => targets.get(slot) ?? task.nodeId);
  const shared = [...byNode].filter(([nodeId, together]) => nodeId !== '' && together.length > 1);
  return shared.flatMap(([nodeId, together]) => {
    const last = together.at(-1);
    const isFree = ({ id, status, spec }: Node) =>
      !byNode.has(id) && status.state === 'ready' && spec.Availability === 'active';
    const free = [...view.list('node')].filter((node) => last && isFree(node) && mayLiveOn(last, node));
    // The cluster is too small to give each slot its own node, which its owner knows.
    if (last === undefined || free.length === 0) return [];
    const names = listed(together.map(({ slot }) => slot));
    const verb = targets.size === 0 ? 'share' : 'will share';
    const text = `${names} have a volume each but ${verb} node ${getHostname(view, nodeId)}, so they fail together`;
    return { text, volume: last.own[0] ?? '', free };
  });
}
