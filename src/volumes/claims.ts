/** Reads claims (`model/volumes/claim.ts`), and the copies of volumes that nodes report. Pure. */

import { lookupBy } from '../lib/lookup-by.ts';
import { sameSpec } from '../model/equal.ts';
import type { Node } from '../model/objects.ts';
import type { ClusterView } from '../model/view.ts';
import type { Claim, GenerationStamp, LostClaim } from '../model/volumes/claim.ts';
import { getLatestGeneration } from '../model/volumes/claim.ts';
import type { ReportedVolume } from '../model/volumes/volume.ts';
import { listMounts } from '../tasks/mounts.ts';
import { parseSlot } from '../tasks/name.ts';
import { isInSlot, mayRunOn } from '../tasks/task.ts';
import type { VolumeConsumer } from './consumers.ts';
import { getFailoverDelayMs, imagineConsumer } from './consumers.ts';
import { findReported, findWaitingTarget, usesAny } from './moves.ts';
import { compareCopies } from './order.ts';

/**
 * What one node has, or should have, under a volume's name. Either side may be absent: a claim
 * comes before the files, and files stay behind when their claim leaves.
 */
export interface VolumeCopy {
  readonly volume: string;
  readonly node: Node;
  /** What the store says: which slots use this copy. */
  readonly claim: Claim | undefined;
  /** What the node has last reported of its folder. */
  readonly reported: ReportedVolume | undefined;
}

const findClaim = lookupBy(({ volume }: Claim) => volume);

/** Returns the node's copy of the volume, even if it has neither a claim nor files. */
export function getCopy(view: ClusterView, node: Node, volume: string): VolumeCopy {
  const claim = findClaim(node.claims, volume);
  return {
    volume,
    node,
    claim: claim && !hasLapsed(view, node, claim) ? claim : undefined,
    reported: findReported(node, volume),
  };
}

/** Lists the copies of the volume on all nodes that have a claim or files. */
export function listCopies(view: ClusterView, volume: string): readonly VolumeCopy[] {
  return [...view.nodesWithVolume(volume)]
    .map((node) => getCopy(view, node, volume))
    .filter(({ claim, reported }) => claim ?? reported);
}

/** Lists the node's copies that have a claim. */
export function listClaimedCopies(view: ClusterView, node: Node): readonly VolumeCopy[] {
  return (node.claims ?? []).map(({ volume }) => getCopy(view, node, volume)).filter(({ claim }) => claim);
}

/**
 * Whether the claim is a reservation whose task is gone. Nothing was written under such a claim, so
 * it must not pin a slot to the node on which that task failed.
 */
export function hasLapsed(view: ClusterView, node: Node, { state, volume }: Claim): boolean {
  // A recovered store may show a claim as reserved although it was bound later. So no claim lapses
  // until its node has reported.
  if (state !== 'reserved' || node.isUnreported === true) return false;
  return ![...view.tasksOfNode(node.id)].some((task) => mayRunOn(task, node) && usesAny(task, [volume]));
}

/** Lists the other copies of this copy's lineage. */
export function listRelatives(view: ClusterView, copy: VolumeCopy): readonly VolumeCopy[] {
  const lineage = getStamp(copy)?.lineage;
  if (lineage === undefined) return [];
  return listCopies(view, copy.volume).filter(
    (other) => other.node.id !== copy.node.id && getStamp(other)?.lineage === lineage,
  );
}

/**
 * Whether the copy has files and is neither an old nor a partial copy. A move marks its source as
 * old early, so the source still counts until the move is done or another copy has later files.
 */
export function hasFiles(view: ClusterView, copy: VolumeCopy): boolean {
  const mark = copy.reported?.mark;
  if (mark === undefined) return copy.reported !== undefined;
  const move = mark.state === 'old' ? view.get('move', mark.moveId) : undefined;
  const isUnfinished = move === undefined ? findWaitingTarget(view, copy) !== undefined : move.phase !== 'done';
  return isUnfinished && !listRelatives(view, copy).some((other) => compareCopies(other, copy) === 'later');
}

/** Returns the stamp of the claim, or else that on the node's disk. */
export function getStamp({ claim, reported }: VolumeCopy): GenerationStamp | undefined {
  return claim?.stamp ?? reported?.stamp;
}

/**
 * Returns the lineage of a name's first copy. It is the cluster's id, so that no disk of another
 * cluster can outrank it.
 */
export function getMainLineage(view: ClusterView): string {
  return view.cluster()?.id ?? '';
}

/** Finds the copy of the same lineage that has taken the place of this unclaimed one. */
export function findReplacement(view: ClusterView, copy: VolumeCopy): VolumeCopy | undefined {
  if (copy.claim !== undefined) return undefined;
  return listRelatives(view, copy).find((other) => other.claim !== undefined || hasLaterFiles(view, other, copy));
}

function hasLaterFiles(view: ClusterView, one: VolumeCopy, other: VolumeCopy): boolean {
  return compareCopies(one, other) === 'later' && hasFiles(view, one);
}

/**
 * Sorts copies so that the one which a new consumer joins comes first: by the main lineage, a
 * claim, the lowest slot, and a node that is not down.
 */
export function rankCopies(view: ClusterView, copies: readonly VolumeCopy[]): readonly VolumeCopy[] {
  const isMain = (copy: VolumeCopy) => Number(getStamp(copy)?.lineage === getMainLineage(view));
  const lowestSlot = ({ claim }: VolumeCopy) =>
    Math.min(Number.MAX_SAFE_INTEGER, ...(claim?.slots ?? []).map((slot) => parseSlot(slot).number));
  return copies.toSorted(
    (one, other) =>
      isMain(other) - isMain(one) ||
      Number(other.claim !== undefined) - Number(one.claim !== undefined) ||
      lowestSlot(one) - lowestSlot(other) ||
      Number(one.node.status.state === 'down') - Number(other.node.status.state === 'down') ||
      (one.node.id < other.node.id ? -1 : 1),
  );
}

/**
 * Finds the copy whose claim names the consumer. If the consumer owns the volume, a claim of any
 * slot of its service counts. Replicas may have left several such copies: slots that still exist
 * are preferred, and then the lowest slot.
 */
export function findRecordedCopy(view: ClusterView, consumer: VolumeConsumer, volume: string): VolumeCopy | undefined {
  const copies = listCopies(view, volume);
  // A replica that does not own the volume gets only the copy that its own slot has used.
  if (!consumer.own.includes(volume)) return copies.find(({ claim }) => claim?.slots.includes(consumer.slot));
  const [first] = copies
    .flatMap((copy) => (copy.claim?.slots ?? []).map((slot) => ({ copy, ...parseSlot(slot) })))
    .filter(({ service }) => service === consumer.spec.Name)
    .sort(
      (one, other) =>
        Number(hasSlot(view, consumer, other.number)) - Number(hasSlot(view, consumer, one.number)) ||
        one.number - other.number,
    );
  return first?.copy;
}

/** Whether the consumer's service has this slot now. */
export function hasSlot(view: ClusterView, { task }: VolumeConsumer, number = task.slot): boolean {
  return view.tasksOfSlot(task.serviceId, number).some(isInSlot);
}

/**
 * Whether `slot` is a slot that the consumer's service no longer has, and whose lower number would
 * outrank the consumer's slot.
 */
export function isFormerSlot(view: ClusterView, consumer: VolumeConsumer, slot: string): boolean {
  const { service, number } = parseSlot(slot);
  return service === consumer.spec.Name && number < consumer.task.slot && !hasSlot(view, consumer, number);
}

/** Lists the claim's slots whose services still name the volume, with or without a task. */
export function listConsumers(view: ClusterView, { claim, volume }: VolumeCopy): readonly VolumeConsumer[] {
  return listRecordedConsumers(view, { volume, slots: claim?.slots ?? [] });
}

/** Lists the slots of a claim or of a backup's record whose services still name the volume. */
export function listRecordedConsumers(
  view: ClusterView,
  { volume, slots }: Pick<Claim, 'volume' | 'slots'>,
): readonly VolumeConsumer[] {
  return slots.map(parseSlot).flatMap(({ service: name, number }) => {
    const service = view.serviceByName(name);
    const consumer = service && imagineConsumer(view, service, number);
    return consumer !== undefined && listMounts(consumer.task, volume).length > 0 ? consumer : [];
  });
}

/** Lists the consumers that start on this copy or not at all. */
export function listOwners(view: ClusterView, copy: VolumeCopy): readonly VolumeConsumer[] {
  const { volume, node } = copy;
  const consumers = listConsumers(view, copy).filter(({ own }) => own.includes(volume));
  // Decide once per service: all its slots get the same answer, and it may have had thousands.
  const services = new Map(consumers.map((consumer) => [consumer.spec.Name, consumer]));
  for (const [name, consumer] of services)
    if (findRecordedCopy(view, consumer, volume)?.node.id !== node.id) services.delete(name);
  return consumers.filter(({ spec }) => services.has(spec.Name));
}

/**
 * Whether the copy's folder may be made anew, which is so if each owner has a failover delay. A
 * copy whose services have all been removed is still needed, because they may be created again.
 */
export function isDispensable(view: ClusterView, copy: VolumeCopy): boolean {
  const consumers = listConsumers(view, copy);
  return (
    consumers.length > 0 &&
    consumers.every((consumer) => !consumer.own.includes(copy.volume) || Number.isFinite(getFailoverDelayMs(consumer)))
  );
}

/**
 * Why no owner may start on a copy, although its node may be well. `marked`: the copy is an old or
 * a partial one. `missing`: its folder has vanished. `superseded`: the disks know of a later copy
 * than the store does.
 */
export type CopyDefect = 'marked' | 'missing' | 'superseded';

export function findDefect(view: ClusterView, copy: VolumeCopy): CopyDefect | undefined {
  const { claim, reported } = copy;
  if (reported?.mark !== undefined) return 'marked';
  // The other defects are differences between a claim and a disk.
  if (claim === undefined) return undefined;
  // The node may make the folder anew if nobody insists on the files.
  if (claim.state === 'missing') return isDispensable(view, copy) ? undefined : 'missing';
  const supersededBy = reported?.stamp?.lineage === claim.stamp?.lineage ? reported?.stamp?.supersededBy : undefined;
  const generation = getLatestGeneration(claim.stamp);
  if ((supersededBy ?? 0) > generation) return 'superseded';
  if (generation === 0 || !predatesRecovery(view, claim)) return undefined;
  // An unclaimed copy with later files supersedes this one. That copy gets the claim once the move
  // that marked it is undone (`followLatestCopy`), or once a user has chosen among several copies.
  const later = listRelatives(view, copy).filter((other) => !other.claim && hasLaterFiles(view, other, copy));
  return later.length > 0 ? 'superseded' : undefined;
}

/**
 * Whether the claim is from before the last recovery, so that a disk may be ahead of it. All
 * generations after a recovery are greater than the recovery's time in ms.
 */
function predatesRecovery(view: ClusterView, claim: Claim | undefined): boolean {
  return getLatestGeneration(claim?.stamp) <= (view.cluster()?.recoveredAt ?? 0);
}

/** Whether no task can use the copy now: its node is down, or it has a defect. */
export function isOutOfReach(view: ClusterView, copy: VolumeCopy): boolean {
  return copy.node.status.state === 'down' || findDefect(view, copy) !== undefined;
}

/**
 * Lists the nodes that have to report after a recovery before a task starts under this claim, since
 * they may have later files.
 */
export function listAwaitedNodes(view: ClusterView, claim: Claim | undefined): readonly Node[] {
  if (!predatesRecovery(view, claim)) return [];
  // A lost manager never reports, and must not keep every database from restarting.
  const needsAll = claim?.state !== 'bound' || claim.isDoubtful === true;
  return view.unreportedNodes().filter(({ status }) => needsAll || status.state !== 'down');
}

/** Finds the claim that the consumer had on a node which was removed. */
export function findLostClaim(view: ClusterView, { slot }: VolumeConsumer, volume: string): LostClaim | undefined {
  return view.cluster()?.lostClaims?.findLast((lost) => lost.volume === volume && lost.slots.includes(slot));
}

/** Whether the reported files are the claim's very own, as on a host that has joined again. */
export function matchesClaim(claim: Claim | undefined, reported: ReportedVolume | undefined): boolean {
  return claim?.stamp !== undefined && sameSpec(claim.stamp, reported?.stamp);
}
