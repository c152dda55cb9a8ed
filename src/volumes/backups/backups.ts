/** Which copies a run saves, and which copy a backup belongs to. Pure. */

import { listed } from '../../lib/listed.ts';
import type { BackupRecord, SavedClaim } from '../../model/backups/backup.ts';
import { volumeBackupLabel } from '../../model/backups/settings.ts';
import type { Node } from '../../model/objects.ts';
import { type Advice, markLossy, offerCommand } from '../../model/problem-text.ts';
import type { Labels } from '../../model/spec.ts';
import { humanDuration } from '../../model/values/duration.ts';
import type { ClusterView } from '../../model/view.ts';
import type { Claim } from '../../model/volumes/claim.ts';
import { importUser } from '../../model/volumes/volume.ts';
import { listMounts } from '../../tasks/mounts.ts';
import type { VolumeCopy } from '../claims.ts';
import { getCopy, hasFiles, isOutOfReach, listConsumers, listCopies, listRecordedConsumers } from '../claims.ts';
import type { VolumeConsumer } from '../consumers.ts';
import { findHome } from '../home.ts';
import { compareCopies, listLatest } from '../order.ts';

export type BackupMode = 'true' | 'false' | 'live';

/** Returns the volume's backup mode. `false` on the volume or any mount wins, then `live`. */
export function resolveBackupMode(
  view: ClusterView,
  volume: string,
  mountLabels: readonly (Labels | undefined)[],
): BackupMode {
  const modes = [view.get('volume', volume)?.spec.Labels, ...mountLabels].map(volumeBackupLabel.read);
  return (['false', 'live'] as const).find((mode) => modes.includes(mode)) ?? 'true';
}

/**
 * Returns the copy's backup mode. Once the copy's services are gone, `onDisk` decides: the labels
 * that its folder was made with.
 */
export function getBackupMode(view: ClusterView, copy: VolumeCopy, onDisk?: Labels): BackupMode {
  const mounts = listConsumers(view, copy).flatMap(({ task }) => listMounts(task, copy.volume));
  return resolveBackupMode(
    view,
    copy.volume,
    mounts.length === 0 ? [onDisk] : mounts.map((one) => one.VolumeOptions?.Labels),
  );
}

/**
 * Returns the copy's claim as a backup records it. Undefined: there is nothing to save, since no
 * task has owned the copy, or its folder is not made yet.
 */
export function toSavedClaim({ volume, claim }: VolumeCopy): SavedClaim | undefined {
  if (claim?.stamp === undefined || claim.state === 'reserved' || claim.state === 'chosen') return undefined;
  return { volume, lineage: claim.stamp.lineage, generation: claim.stamp.generation, slots: claim.slots };
}

/** Lists the node's volumes that a run saves, in groups that are paused together. */
export function listGroupsToSave(view: ClusterView, node: Node): readonly (readonly string[])[] {
  const groups: (readonly string[])[] = [];
  const grouped = new Set<string>();
  for (const { volume } of node.claims ?? []) {
    const group = grouped.has(volume) ? [] : formGroupToSave(view, node, volume);
    for (const name of group) grouped.add(name);
    if (group.length > 0) groups.push(group);
  }
  return groups;
}

/**
 * Forms the group in which the volume is saved, which is empty if no run saves it. Volumes are in
 * one group if slots connect them, also by way of other volumes. A `live` volume is a group of its
 * own.
 */
export function formGroupToSave(view: ClusterView, node: Node, volume: string): readonly string[] {
  const readMode = (name: string): BackupMode => {
    const copy = getCopy(view, node, name);
    return toSavedClaim(copy) === undefined ? 'false' : getBackupMode(view, copy);
  };
  const mode = readMode(volume);
  if (mode !== 'true') return mode === 'live' ? [volume] : [];
  const bySlot = indexBySlot(node.claims ?? []);
  const group = new Set([volume]);
  // The loop also visits the slots that it adds.
  const slots = new Set(getCopy(view, node, volume).claim?.slots);
  for (const slot of slots)
    for (const claim of bySlot.get(slot) ?? []) {
      if (group.has(claim.volume) || readMode(claim.volume) !== 'true') continue;
      group.add(claim.volume);
      for (const further of claim.slots) slots.add(further);
    }
  return [...group].sort();
}

const slotIndexes = new WeakMap<readonly Claim[], ReadonlyMap<string, readonly Claim[]>>();

/** Returns the claims of each slot. A list never changes, so it is indexed only once. */
function indexBySlot(claims: readonly Claim[]): ReadonlyMap<string, readonly Claim[]> {
  const known = slotIndexes.get(claims);
  if (known !== undefined) return known;
  const index = new Map<string, Claim[]>();
  for (const claim of claims)
    for (const slot of claim.slots) {
      index.getOrInsert(slot, []).push(claim);
    }
  slotIndexes.set(claims, index);
  return index;
}

/**
 * Finds the copy that has the saved files now, or that has taken their place. Returns undefined if
 * no node has such a copy.
 */
export function findPresentCopy(view: ClusterView, saved: SavedClaim): VolumeCopy | undefined {
  const copies = listCopies(view, saved.volume);
  const continuesLineage = ({ claim }: VolumeCopy) => claim?.stamp?.lineage === saved.lineage;
  // The saved slots have gone on with other files, as after an empty start.
  const servesSlots = ({ claim }: VolumeCopy) => claim?.stamp && claim.slots.some((slot) => saved.slots.includes(slot));
  return copies.find(continuesLineage) ?? copies.find(servesSlots) ?? listSuccessors(view, saved)[0];
}

/**
 * Lists the latest copies that continue the saved files, as on a host that has joined again. A copy
 * that was replaced before the backup has a lower generation.
 */
function listSuccessors(view: ClusterView, saved: SavedClaim): readonly VolumeCopy[] {
  return listLatest(
    listCopies(view, saved.volume).filter((copy) => {
      const { lineage, supersededBy } = copy.reported?.stamp ?? {};
      return lineage === saved.lineage && !supersededBy && !predatesBackup(copy, saved) && hasFiles(view, copy);
    }),
  );
}

/**
 * Whether the backup has later files than the copy. The backup is ranked like an old copy with its
 * stamp, because it was taken before any move left such a copy.
 */
export function predatesBackup({ reported }: VolumeCopy, saved: SavedClaim): boolean {
  return compareCopies({ reported }, { reported: { stamp: saved, mark: { state: 'old', moveId: '' } } }) === 'earlier';
}

/**
 * Finds the copy that a restore may replace only by force: the one that the tasks can use now, or
 * else a copy on a living node whose files may be just as late.
 */
export function findUsableCopy(view: ClusterView, saved: SavedClaim): VolumeCopy | undefined {
  const present = findPresentCopy(view, saved);
  if (present === undefined || !isOutOfReach(view, present)) return present;
  return listSuccessors(view, saved).find(
    (copy) => !isOutOfReach(view, copy) && compareCopies(copy, present) !== 'earlier',
  );
}

/** Lists the store's records of the volume's backups, one for each lineage. */
export function listBackupRecords(view: ClusterView, volume: string): readonly BackupRecord[] {
  return view.get('backup', volume)?.folders ?? [];
}

/** Finds the record of the backup that belongs to this node's copy. */
export function findBackupRecord(
  view: ClusterView,
  { volume, node }: Pick<VolumeCopy, 'volume' | 'node'>,
): BackupRecord | undefined {
  return listBackupRecords(view, volume).findLast((saved) => findPresentCopy(view, saved)?.node.id === node.id);
}

/** Formats an age, such as `5 hours ago`. It changes at most once a minute. */
export function formatAge(at: number, now: number): string {
  return `${now - at < 60_000 ? 'less than a minute' : humanDuration(now - at).toLowerCase()} ago`;
}

/** Lists the slots that will own the restored files. */
export function listRestoredOwners(view: ClusterView, saved: SavedClaim): readonly VolumeConsumer[] {
  const present = findPresentCopy(view, saved);
  const consumers = present?.claim === undefined ? listRecordedConsumers(view, saved) : listConsumers(view, present);
  return consumers.filter(({ own }) => own.includes(saved.volume));
}

/**
 * Returns a warning that names the further volumes of the tasks that get this backup, except those
 * that are restored `along` with it. A database with its log on a second volume cannot use files of
 * two moments. `inRun` names the volumes of that backup, since the store forgets those of a removed
 * stack.
 */
export function describeOtherVolumes(
  view: ClusterView,
  saved: SavedClaim,
  runId: string | undefined,
  { along = [], inRun = [] }: { readonly along?: readonly string[]; readonly inRun?: readonly string[] } = {},
): string | undefined {
  const isOther = (name: string) => name !== saved.volume && !along.includes(name);
  const owners = listRestoredOwners(view, saved).filter(({ own }) => own.some(isOther));
  if (owners.length === 0) return undefined;
  const others = [...new Set(owners.flatMap(({ own }) => own.filter(isOther)))];
  const uses = `the tasks of ${saved.volume} also use ${listed(others)}`;
  const isSaved = (name: string) => inRun.includes(name) || listBackupRecords(view, name).length > 0;
  if (!others.some(isSaved)) return `${uses}, whose latest files have no backup`;
  const services = [...new Set(owners.map(({ spec }) => spec.Name))];
  const running = services.filter((name) => view.serviceByName(name)?.stopped !== true);
  const stop = running.length === 0 ? '' : `stop ${listed(running)} first, and `;
  const source = runId === undefined ? 'from the same backup' : `with --at ${runId}`;
  return `${uses}: if those files belong together, ${stop}restore each volume ${source}`;
}

/**
 * Lists the other volumes of the tasks that get this backup, on whose later files those tasks would
 * start. A lost volume does not count, since the tasks wait for it. Nor does one that no task has
 * used since its own restore, or that has no backup to restore.
 */
export function listUnrestoredVolumes(
  view: ClusterView,
  saved: SavedClaim,
  inRun: readonly SavedClaim[] = [],
): readonly string[] {
  const others = listRestoredOwners(view, saved).flatMap((owner) =>
    owner.own.filter((name) => {
      const isSaved = inRun.some(({ volume }) => volume === name) || listBackupRecords(view, name).length > 0;
      const home = name !== saved.volume && isSaved ? findHome(view, owner, name) : undefined;
      return home?.reported !== undefined && !isOutOfReach(view, home) && home.reported.usedBy !== importUser;
    }),
  );
  return [...new Set(others)];
}

export function offerRestore(view: ClusterView, record: BackupRecord, now: number): Advice {
  const { volume, last } = record;
  // A run records its volumes before it writes its manifest, and may have been cut in between.
  const age = last === undefined ? ', if the run that saved it was completed' : ` from ${formatAge(last.at, now)}`;
  const others = describeOtherVolumes(view, record, last?.id);
  const purpose = `to restore its backup${age}${others === undefined ? '' : ` (${others})`}`;
  const partial = listUnrestoredVolumes(view, record).length > 0 ? ' --partial' : '';
  return markLossy(offerCommand(purpose, `tscluster volume restore ${volume}${partial}`));
}
