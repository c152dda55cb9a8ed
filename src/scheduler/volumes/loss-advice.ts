/**
 * Advises a slot whose files are out of reach. The return of their host comes first, then the
 * latest files that are left, and an empty start last. An empty start is never advised while a
 * living node has a copy, nor for a job that shares its files with a service. Pure.
 */

import { sortByPreference } from '../../lib/compare.ts';
import { listed } from '../../lib/listed.ts';
import type { BackupRecord } from '../../model/backups/backup.ts';
import type { Node } from '../../model/objects.ts';
import { type Advice, markLossy, offerCommand } from '../../model/problem-text.ts';
import { isJobSpec } from '../../model/services/job.ts';
import type { ClusterView } from '../../model/view.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { adviseAfterRemoval, adviseOnReturn, adviseOnSilentNodes } from '../../tasks/node-removal.ts';
import { findBackupRecord, findUsableCopy, offerRestore, predatesBackup } from '../../volumes/backups/backups.ts';
import type { VolumeCopy } from '../../volumes/claims.ts';
import { findLostClaim, getCopy, getStamp, isOutOfReach, listCopies, listOwners } from '../../volumes/claims.ts';
import type { VolumeConsumer } from '../../volumes/consumers.ts';
import { isWritingOwner, listSharers, mayLiveOn } from '../../volumes/consumers.ts';
import { findDataWait, listOwningSlots } from '../../volumes/data-notes.ts';
import { findHome, findHomes, listOtherWriters } from '../../volumes/home.ts';
import { listLostVolumes } from '../../volumes/lost.ts';
import { findWaitingTarget } from '../../volumes/moves.ts';
import { listOperations } from '../../volumes/operations.ts';
import { compareCopies, isWhole, listLatest } from '../../volumes/order.ts';
import { isReady } from '../node-info.ts';
import type { MoveContext } from './move-plan.ts';
import {
  adviseActivation,
  adviseLabels,
  adviseLoss,
  adviseOnRoom,
  mayRestore,
  offerDeletion,
  offerFewerConstraints,
  offerTask,
  offerTaskMove,
} from './offers.ts';

/** The most copies that one message offers. */
const copiesMax = 3;

/** A volume that the slot cannot get to, and what is left of it. */
interface Loss {
  readonly volume: string;
  /** Absent: no node has the volume. */
  readonly home: VolumeCopy | undefined;
  readonly backup: BackupRecord | undefined;
  /**
   * The latest copies of the volume's lineage on living nodes. If there are several, their order is
   * unknown.
   */
  readonly survivors: readonly VolumeCopy[];
}

/**
 * Says how to bring back each host that has a volume of the slot, and is down or no longer a
 * member.
 */
export function adviseOnAbsentHosts(view: ClusterView, consumer: VolumeConsumer | undefined): readonly Advice[] {
  if (consumer === undefined) return [];
  const lost = consumer.own.flatMap((volume) => findLostClaim(view, consumer, volume) ?? []);
  const down = findHomes(view, consumer).filter(({ node }) => node.status.state === 'down');
  return [
    ...lost.flatMap(({ hostname }) => adviseAfterRemoval(view, hostname)),
    ...down.flatMap(({ node }) => adviseOnReturn(view, node)),
  ];
}

/** Lists the ways to go on without the files that are out of reach, the best first. */
export function adviseOnLosses(context: MoveContext, consumer: VolumeConsumer): readonly Advice[] {
  const { view } = context;
  const losses = listLosses(view, consumer);
  const leaders = losses.flatMap((loss) => listLeaders(view, consumer, loss));
  const [leader] = leaders;
  if (leader === undefined) return adviseLeader(context, consumer);
  const ways = losses.flatMap((loss) => adviseOnFiles(context, consumer, loss));
  const stays = `it stays with the files of ${listed([...new Set(leaders.map(({ slot }) => slot))])}`;
  // If a deciding slot waits too, its own problem shows the further ways.
  if (leaders.some((one) => findDataWait(view, one) !== undefined)) return [...ways, stays];
  const wake = adviseLoss(`only ${leader.slot} can choose other files, so give it a task`, offerTask(view, leader));
  return [...ways, stays, ...(wake.length > 0 ? wake : adviseLeader(context, leader))];
}

function listLosses(view: ClusterView, consumer: VolumeConsumer): readonly Loss[] {
  const awaited = listLostVolumes(view, consumer);
  return consumer.own.flatMap((volume) => {
    const lost = awaited.find((one) => one.volume === volume);
    const home = lost === undefined ? findHome(view, consumer, volume) : undefined;
    if (lost === undefined && (home === undefined || !isOutOfReach(view, home))) return [];
    const lineage = home === undefined ? lost?.lineage : getStamp(home)?.lineage;
    // A copy may have no stamp.
    const isRelated = (copy: VolumeCopy) =>
      getStamp(copy) === undefined
        ? copy.reported?.mark !== undefined || copy.reported?.usedBy === consumer.slot
        : getStamp(copy)?.lineage === lineage;
    const living = listCopies(view, volume).filter((copy) => copy.node.status.state !== 'down' && isWhole(copy));
    const survivors = listLatest(living.filter(isRelated));
    return { volume, home, backup: home === undefined ? lost?.backup : findBackupRecord(view, home), survivors };
  });
}

/**
 * Lists the services that decide for this slot, writers first. A job follows any service that has
 * the same files, and a reader those that write them.
 */
function listLeaders(view: ClusterView, consumer: VolumeConsumer, { volume, home }: Loss): readonly VolumeConsumer[] {
  const isJob = isJobSpec(consumer.spec);
  if (!isJob && isWritingOwner(consumer, volume)) return [];
  const nodeId = findHome(view, consumer, volume)?.node.id;
  const others = [...listSharers(view, consumer, volume), ...(home === undefined ? [] : listOwners(view, home))]
    .filter((other) => !isJobSpec(other.spec) && (isJob ? other.own.includes(volume) : isWritingOwner(other, volume)))
    .filter((other) => findHome(view, other, volume)?.node.id === nodeId)
    .map((other) => {
      const service = view.serviceByName(other.spec.Name);
      return (service && listOwningSlots(view, service).find(({ own }) => own.includes(volume))) ?? other;
    });
  return sortByPreference(others, [(other) => isWritingOwner(other, volume)]);
}

/** Lists the ways to proceed for a slot that may decide which files to use. */
function adviseLeader(context: MoveContext, consumer: VolumeConsumer): readonly Advice[] {
  const { view } = context;
  const losses = listLosses(view, consumer);
  const ways = losses.flatMap((loss) => adviseOnFiles(context, consumer, loss));
  const mayTurnUp = view.unreportedNodes().some(({ status }) => status.state !== 'down');
  if (losses.length === 0 || mayTurnUp || losses.some(({ survivors }) => survivors.length > 0)) return ways;
  const strangers = losses
    .flatMap(({ volume }) => listCopies(view, volume))
    .filter((copy) => !isOutOfReach(view, copy));
  const adviseJoining = (copy: VolumeCopy) =>
    adviseLoss(
      `to use the other files of "${copy.volume}" on node ${hostnameOf(copy.node)}`,
      offerCopy(context, consumer, copy),
    );
  // An empty start beside a sharer that has gone on would give the name one more folder.
  const shared = strangers.find((copy) => mayLiveOn(consumer, copy.node) && listOwners(view, copy).length > 0);
  const last = shared === undefined ? adviseEmptyStart(context, consumer) : adviseJoining(shared);
  if (last.length > 0) return [...ways, ...last];
  const obstacles = adviseOnObstacles(view, consumer, shared?.node ?? chooseRefuge(view, consumer));
  return [...ways, ...obstacles, ...strangers.slice(0, copiesMax).flatMap(adviseJoining)];
}

/** Lists the ways to what is left of the volume, the latest files first. */
function adviseOnFiles(context: MoveContext, consumer: VolumeConsumer, loss: Loss): readonly Advice[] {
  const { view, now } = context;
  const { volume, backup, survivors } = loss;
  // The leader undoes the move that has marked this copy, as soon as no other move has the volume.
  if (survivors.some((copy) => findWaitingTarget(view, copy) !== undefined)) return adviseOnStuckMove(view, volume);
  const copies = adviseOnSurvivors(context, consumer, loss);
  if (backup === undefined || findUsableCopy(view, backup) !== undefined) return copies;
  const restore = mayRestore(view, backup)
    ? [...adviseOnRoom(context, backup), offerRestore(view, backup, now)]
    : [
        `"${volume}" has a backup, but no node can take it`,
        ...adviseOnObstacles(view, consumer, chooseRefuge(view, consumer)),
      ];
  return survivors.some((copy) => predatesBackup(copy, backup)) ? [...restore, ...copies] : [...copies, ...restore];
}

function adviseOnStuckMove(view: ClusterView, volume: string): readonly Advice[] {
  const awaited = listOperations(view, volume).flatMap(({ deadNode }) => deadNode ?? []);
  return adviseOnSilentNodes(view, awaited);
}

function adviseOnSurvivors(
  context: MoveContext,
  consumer: VolumeConsumer,
  { home, survivors }: Loss,
): readonly Advice[] {
  const { view } = context;
  const silent = view.unreportedNodes();
  const isLeft = ({ reported }: VolumeCopy) => (reported?.mark ?? reported?.stamp?.supersededBy) !== undefined;
  const isEarlier = (copy: VolumeCopy) => home !== undefined && compareCopies(copy, home) === 'earlier';
  // The files have been moved or replaced since this copy, and a recovered store does not know
  // where they are now.
  if (silent.length > 0 && survivors.some((copy) => isLeft(copy) && !isEarlier(copy)))
    return [
      `the later files may be on node ${listed(silent.slice(0, copiesMax).map(hostnameOf))}`,
      ...adviseOnSilentNodes(view, silent),
    ];
  const shown = survivors.slice(0, copiesMax);
  const ways = shown.flatMap((copy) => {
    const { volume, node, reported } = copy;
    const which = `copy on node ${hostnameOf(node)}, which ${isLeft(copy) || isEarlier(copy) ? 'lacks what was written since' : 'may be the latest'}`;
    if (listOperations(view, volume, node.id).length > 0) return adviseOnStuckMove(view, volume);
    if (reported?.mark !== undefined)
      return markLossy(
        `to use the old ${which}, delete worker/volumes/${volume}/mark.json in that node's data directory, and make the node notice with "tscluster volume ls"`,
      );
    const command = offerCopy(context, consumer, copy);
    if (command !== undefined) return adviseLoss(`to use the ${which}`, command);
    // Once the node of the slot's home is removed, the slot adopts this copy, which can then move.
    return [
      `"${volume}" has a ${which}`,
      ...adviseOnObstacles(view, consumer, node),
      ...adviseOnSilentNodes(view, home ? [home.node] : []),
    ];
  });
  const hosts = listed(shown.map(({ node }) => hostnameOf(node)));
  return shown.length > 1
    ? [`it is unknown which of the copies on ${hosts} is later, so compare them first`, ...ways]
    : ways;
}

/** Returns the `task move` to this copy, unless that costs better files of another volume. */
function offerCopy(context: MoveContext, consumer: VolumeConsumer, { volume, node }: VolumeCopy): string | undefined {
  const { view } = context;
  const offer = offerTaskMove(context, consumer, node) ?? offerTaskMove(context, consumer, node, true);
  const isServed = ({ backup, survivors }: Loss) =>
    survivors.length === 0 ? backup === undefined : survivors.some((copy) => copy.node.id === node.id);
  const others = listLosses(view, consumer).filter((loss) => loss.volume !== volume);
  return offer?.switches.every(({ home }) => isOutOfReach(view, home)) && others.every(isServed)
    ? offer.command
    : undefined;
}

/** Offers an empty start, and names all who would lose their files by it. */
function adviseEmptyStart(context: MoveContext, consumer: VolumeConsumer): readonly Advice[] {
  const { view } = context;
  const offer = offerTaskMove(context, consumer);
  if (offer === undefined || !offer.switches.every(({ home }) => isOutOfReach(view, home))) return [];
  const others = offer.switches.flatMap(({ home, takesAll }) =>
    takesAll ? listOtherWriters(view, consumer, home) : [],
  );
  const names = listed([...new Set(others.map(({ slot }) => slot))]);
  const cost = others.length === 0 ? undefined : `then ${names} will start empty, too`;
  return [markLossy(offerCommand('to start it empty instead', offer.command, cost))];
}

/** Chooses the living node that is closest to taking the slot. */
function chooseRefuge(view: ClusterView, consumer: VolumeConsumer): Node | undefined {
  const reachable = findHomes(view, consumer).find((home) => !isOutOfReach(view, home));
  const nodes = [...view.list('node')].filter(({ status }) => status.state === 'ready');
  return reachable?.node ?? sortByPreference(nodes, [(node) => mayLiveOn(consumer, node), isReady])[0];
}

/** Says how to clear what keeps the slot from continuing on this node, without its latest files. */
function adviseOnObstacles(view: ClusterView, consumer: VolumeConsumer, node: Node | undefined): readonly Advice[] {
  if (node === undefined) return [];
  const partial = consumer.own
    .map((volume) => getCopy(view, node, volume))
    .find((copy) => copy.reported && !isWhole(copy));
  return [
    ...adviseLabels(view, consumer, node, 'as a first step').map(markLossy),
    ...adviseActivation(view, node).map(markLossy),
    ...adviseLoss('as a first step, to allow it on another node', offerFewerConstraints(consumer, node)),
    ...adviseLoss('if you need none of the partial copy that is in its way', partial && offerDeletion(view, partial)),
  ];
}
