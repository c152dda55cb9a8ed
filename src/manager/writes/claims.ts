/** Every change of a claim (`model/volumes/claim.ts`). Each function belongs in one transaction. */

import { defined, nonEmpty } from '../../lib/defined.ts';
import { sameSpec } from '../../model/equal.ts';
import type { Node, Task } from '../../model/objects.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ClusterView } from '../../model/view.ts';
import type { Claim, ClaimState, GenerationStamp, LostClaim } from '../../model/volumes/claim.ts';
import { claimSlotsMax, getLatestGeneration, lostClaimsMax } from '../../model/volumes/claim.ts';
import type { ReportedVolume } from '../../model/volumes/volume.ts';
import { reportedVolumesMax } from '../../model/volumes/volume.ts';
import { hostnameOf, parseSlot } from '../../tasks/name.ts';
import { hasContainer, isLive } from '../../tasks/task.ts';
import type { VolumeCopy } from '../../volumes/claims.ts';
import {
  findDefect,
  findLostClaim,
  getCopy,
  getMainLineage,
  getStamp,
  hasFiles,
  isFormerSlot,
  listConsumers,
  listCopies,
  rankCopies,
} from '../../volumes/claims.ts';
import type { VolumeConsumer } from '../../volumes/consumers.ts';
import { getConsumer } from '../../volumes/consumers.ts';
import { findActiveMove, usesAny } from '../../volumes/moves.ts';
import { compareCopies, listLatest } from '../../volumes/order.ts';
import { ownsVolume } from '../../volumes/ownership.ts';
import type { Transaction } from '../store/port.ts';
import { askToLeave } from './leave.ts';
/** Stores the node's claim on the volume, or ends it if `claim` is undefined. */
export function putClaim(tx: Transaction, nodeId: string, volume: string, claim: Claim | undefined): void {
  const node = tx.get('node', nodeId);
  if (node === undefined) return;
  const { claims: before = [], ...rest } = node;
  if (
    sameSpec(
      before.find((one) => one.volume === volume),
      claim,
    )
  )
    return;
  const claims = [...before.filter((one) => one.volume !== volume), ...(claim === undefined ? [] : [claim])];
  tx.update('node', { ...rest, ...nonEmpty({ claims }) });
}

/** Returns the copy as the transaction has it by now. */
function reread(tx: Transaction, { node, volume }: Pick<VolumeCopy, 'node' | 'volume'>): VolumeCopy {
  return getCopy(tx, tx.get('node', node.id) ?? node, volume);
}

/**
 * Draws the next generation for the copy. The counter is in the cluster object, so of two
 * transactions that give one volume different nodes, one is repeated. A recovery sets the counter
 * back, so the counter then continues from the time of the recovery.
 */
export function drawStamp(tx: Transaction, copy: VolumeCopy, inherited?: string): GenerationStamp {
  const cluster = tx.cluster();
  const known = listCopies(tx, copy.volume).flatMap(({ claim, reported }) => [
    getLatestGeneration(claim?.stamp),
    getLatestGeneration(reported?.stamp),
  ]);
  const generation = Math.max(cluster?.generation ?? 0, cluster?.recoveredAt ?? 0, ...known) + 1;
  if (cluster !== undefined) tx.update('cluster', { ...cluster, generation });
  const lineage = inherited ?? copy.claim?.stamp?.lineage ?? findFreeLineage(tx, copy);
  return { lineage: lineage ?? `${getMainLineage(tx)}/${generation}`, generation };
}

/**
 * Returns the lineage that the copy's files have or, for the volume's first copy, the main lineage.
 * Undefined: another copy has taken that lineage.
 */
function findFreeLineage(tx: Transaction, copy: VolumeCopy): string | undefined {
  const main = getMainLineage(tx);
  const others = listCopies(tx, copy.volume).filter(
    (other) => other.node.id !== copy.node.id && (other.claim ?? (other.reported?.stamp && hasFiles(tx, other))),
  );
  const own = copy.reported?.stamp?.lineage;
  // The files come from this cluster, and no other claim continues their lineage.
  if (own?.startsWith(main) && !others.some(({ claim }) => claim?.stamp?.lineage === own)) return own;
  const isTaken = others.some((other) => getStamp(other)?.lineage === main);
  return !isTaken && rankCopies(tx, [copy, ...others])[0] === copy ? main : undefined;
}

/**
 * Records that the slot uses this copy from now on, and no other copy. `state` applies only if the
 * copy has no claim yet.
 */
export function recordSlot(
  tx: Transaction,
  consumer: VolumeConsumer,
  where: Pick<VolumeCopy, 'node' | 'volume'>,
  state: ClaimState,
): void {
  const { node, volume } = where;
  const left = leaveOtherClaims(tx, consumer, where);
  const copy = reread(tx, where);
  const lost = findLostClaim(tx, consumer, volume);
  const claim = copy.claim ?? { volume, state, slots: [] };
  // A lineage goes on where its last slot goes, so that the copy which stays behind ranks lower.
  const ended = left ?? lost?.stamp?.lineage;
  const isFree = !listCopies(tx, volume).some((other) => other.claim?.stamp?.lineage === ended);
  // A copy keeps the lineage that it has, unless it can get the main lineage.
  const inherited = isFree && (claim.stamp === undefined || ended === getMainLineage(tx)) ? ended : undefined;
  // Only an owner needs a generation, and joining a claim does not change its files.
  const isStamped = consumer.own.includes(volume) && (copy.claim === undefined || inherited !== undefined);
  const stamp = isStamped ? drawStamp(tx, copy, inherited) : undefined;
  putClaim(tx, node.id, volume, {
    ...claim,
    slots: mergeSlots(tx, claim.slots, [consumer.slot]),
    ...defined({ stamp }),
  });
  if (lost !== undefined) forgetLostClaims(tx, (one) => one.volume === volume && one.slots.includes(consumer.slot));
}

/**
 * Takes the slot out of the volume's other claims. If one of those claims ends as a result, returns
 * its lineage.
 */
function leaveOtherClaims(
  tx: Transaction,
  consumer: VolumeConsumer,
  { node, volume }: Pick<VolumeCopy, 'node' | 'volume'>,
): string | undefined {
  const leaves = (slot: string) =>
    slot === consumer.slot || (consumer.own.includes(volume) && isFormerSlot(tx, consumer, slot));
  let ended: string | undefined;
  for (const other of listCopies(tx, volume)) {
    const { claim } = other;
    if (other.node.id === node.id || claim === undefined || !claim.slots.some(leaves)) continue;
    const rest = { ...claim, slots: claim.slots.filter((slot) => !leaves(slot)) };
    // The slots of removed services do not keep a claim alive once its last owner leaves.
    const ends = consumer.own.includes(volume)
      ? listConsumers(tx, { ...other, claim: rest }).length === 0
      : rest.slots.length === 0;
    putClaim(tx, other.node.id, volume, ends ? undefined : rest);
    if (ends) ended ??= claim.stamp?.lineage;
  }
  return ended;
}

/**
 * Merges two lists of slots. Beyond the limit, the oldest slots that own no volume are forgotten.
 */
function mergeSlots(tx: Transaction, slots: readonly string[], added: readonly string[]): readonly string[] {
  const all = [...new Set([...slots, ...added])];
  if (all.length <= claimSlotsMax) return all;
  const owns = (slot: string) => {
    const service = tx.serviceByName(parseSlot(slot).service);
    return Number(service !== undefined && ownsVolume(tx, service.spec));
  };
  return all.sort((one, other) => owns(one) - owns(other)).slice(-claimSlotsMax);
}

/**
 * Gives the copy's claim, with all its slots, to another node, and asks the owners that run on the
 * old node to leave. `stamp` is by default the next generation.
 */
export function transferClaim(
  tx: Transaction,
  from: VolumeCopy,
  to: Node,
  state: ClaimState,
  stamp?: GenerationStamp,
): void {
  const { volume } = from;
  const source = reread(tx, from);
  const target = reread(tx, { node: to, volume });
  const slots = mergeSlots(tx, target.claim?.slots ?? [], source.claim?.slots ?? []);
  const next = stamp ?? drawStamp(tx, source);
  if (from.node.id !== to.id) {
    for (const task of tx.tasksOfNode(from.node.id))
      if (isLive(task) && getConsumer(tx, task)?.own.includes(volume)) askToLeave(tx, task, { reason: 'volume' });
    putClaim(tx, from.node.id, volume, undefined);
  }
  putClaim(tx, to.id, volume, { volume, state, slots, stamp: next });
}

/**
 * Binds the claims of a task whose container starts, since the folders of its volumes then exist.
 * The node's report of those folders may come later, or never if the node dies. A copy that is in
 * use again is no longer being deleted.
 */
export function bindClaims(tx: Transaction, task: Task): void {
  const { state } = task.status;
  if (!hasContainer(task) || state === TaskState.shutdown) return;
  for (const claim of tx.get('node', task.nodeId)?.claims ?? []) {
    const isNew = claim.state === 'reserved' || claim.state === 'chosen';
    if (!(isNew || claim.isDeleting) || !usesAny(task, [claim.volume])) continue;
    const { isDeleting: _, ...rest } = claim;
    putClaim(tx, task.nodeId, claim.volume, { ...rest, state: isNew ? 'bound' : claim.state });
  }
}

/**
 * Stores a node's report of its volumes together with the changes of claims that follow from it, so
 * that no loop sees one without the other.
 */
export function applyReport(tx: Transaction, nodeId: string, volumes: readonly ReportedVolume[]): void {
  const node = tx.get('node', nodeId);
  if (node === undefined || isReportKnown(node, volumes)) return;
  const { volumes: _, isUnreported: __, ...rest } = node;
  const claims = deriveClaimStates(node, volumes);
  tx.update('node', { ...rest, ...nonEmpty({ volumes }), ...nonEmpty({ claims }) });
  for (const { name, stamp, mark } of volumes) if (stamp ?? mark) followLatestCopy(tx, name);
}

/** Whether storing the report would change nothing. */
export function isReportKnown(node: Node, volumes: readonly ReportedVolume[]): boolean {
  return (
    node.isUnreported !== true &&
    sameSpec(node.volumes, volumes) &&
    sameSpec(node.claims, deriveClaimStates(node, volumes))
  );
}

/** Returns the node's claims with the states that follow from its report. */
function deriveClaimStates({ claims = [] }: Node, volumes: readonly ReportedVolume[]): readonly Claim[] {
  const reports = new Map(volumes.map((reported) => [reported.name, reported]));
  return claims.map((claim): Claim => {
    const reported = reports.get(claim.volume);
    // A report that has reached its limit is cut off, so it does not prove that a folder is gone.
    if (reported === undefined)
      return claim.state === 'bound' && volumes.length < reportedVolumesMax ? { ...claim, state: 'missing' } : claim;
    // A folder with an earlier stamp than the claim's may be a folder that was just deleted.
    const isMade = claim.state === 'missing' || getLatestGeneration(reported.stamp) >= getLatestGeneration(claim.stamp);
    return isMade ? { ...claim, state: 'bound' } : claim;
  });
}

/**
 * Gives each claim to the latest unmarked copy of its lineage, if that copy is known (rule 6 of
 * `model/volumes/claim.ts`).
 */
export function followLatestCopy(tx: Transaction, volume: string): void {
  const move = findActiveMove(tx, volume);
  // While a move is under way, its end decides between its two copies.
  if (move !== undefined && !move.isRecovered) return;
  const copies = listCopies(tx, volume);
  // The two nodes of a recovered move are left out, but other nodes count: the move may wait for a
  // dead node, although a third node's copy has long been in use.
  const usable = copies.filter(
    ({ node, reported }) => !node.isUnreported && !reported?.mark && node.id !== move?.from && node.id !== move?.to,
  );
  for (const copy of copies) {
    const known = copy.claim?.stamp;
    if (known === undefined) continue;
    const disks = usable
      .filter((other) => other === copy || other.claim === undefined || known.generation > 0)
      .flatMap(({ node, reported }) => (reported?.stamp?.lineage === known.lineage ? { node, reported } : []));
    const [latest, rival] = listLatest(disks);
    if (latest?.reported.stamp === undefined || rival !== undefined) continue;
    // The disk of the claim's own node may be ahead of the claim, too.
    if (compareCopies(latest, latest.node === copy.node ? { claim: copy.claim } : copy) !== 'later') continue;
    const { lineage, generation } = latest.reported.stamp;
    transferClaim(tx, copy, latest.node, 'bound', { lineage, generation });
  }
}

/**
 * Gives the claim the next generation, on the same node. Does nothing while, after a recovery, the
 * new generation might outrank later files.
 */
export function renewClaim(tx: Transaction, where: Pick<VolumeCopy, 'node' | 'volume'>): void {
  const copy = reread(tx, where);
  const { claim, node, volume } = copy;
  if (claim !== undefined && mayRenew(tx, copy))
    putClaim(tx, node.id, volume, { ...claim, stamp: drawStamp(tx, copy) });
}

export function mayRenew(view: ClusterView, copy: VolumeCopy): boolean {
  return findDefect(view, copy) === undefined && view.unreportedNodes().length === 0;
}

/**
 * Keeps the node's claims as lost claims (rule 7 of `model/volumes/claim.ts`). Call it before the
 * node is removed.
 */
export function loseClaims(tx: Transaction, node: Node): void {
  const cluster = tx.cluster();
  const lost = (node.claims ?? []).filter(({ state }) => state === 'bound' || state === 'missing');
  if (cluster === undefined || lost.length === 0) return;
  const added = lost.map((claim) => ({ ...claim, hostname: hostnameOf(node) }));
  tx.update('cluster', { ...cluster, lostClaims: [...(cluster.lostClaims ?? []), ...added].slice(-lostClaimsMax) });
}

export function forgetLostClaims(tx: Transaction, isMeant: (lost: LostClaim) => boolean): void {
  const cluster = tx.cluster();
  if (cluster?.lostClaims?.some(isMeant) !== true) return;
  tx.update('cluster', { ...cluster, lostClaims: cluster.lostClaims.filter((lost) => !isMeant(lost)) });
}
