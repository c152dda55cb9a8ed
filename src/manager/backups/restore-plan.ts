/** Which backups a restore uses, where they go, and what is in their way. Pure. */

import { ClusterError } from '../../lib/errors.ts';
import { listed } from '../../lib/listed.ts';
import { suggestion } from '../../lib/suggestion.ts';
import type { SavedClaim } from '../../model/backups/backup.ts';
import { hintOf, lookup, stackVolumeHint } from '../../model/lookup.ts';
import type { Node, Service, Task } from '../../model/objects.ts';
import { isOneOff } from '../../model/services/one-off.ts';
import type { Labels } from '../../model/spec.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ClusterView } from '../../model/view.ts';
import { listLockedNodeIds, type VolumeLock } from '../../model/volumes/volume-lock.ts';
import { isMigration } from '../../releases/migration.ts';
import { chooseRestoreTarget, findRestoreRefusal } from '../../scheduler/index.ts';
import { imaginedTask } from '../../tasks/hypothetical-task.ts';
import { listMounts } from '../../tasks/mounts.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { mayRunOn } from '../../tasks/task.ts';
import {
  findBackupRecord,
  findPresentCopy,
  findUsableCopy,
  formatAge,
  listBackupRecords,
  listRestoredOwners,
} from '../../volumes/backups/backups.ts';
import { isOutOfReach, listClaimedCopies, listOwners, type VolumeCopy } from '../../volumes/claims.ts';
import { mayLiveOn } from '../../volumes/consumers.ts';
import { listOwningSlots } from '../../volumes/data-notes.ts';
import { findDefinition, isRemote } from '../../volumes/definitions.ts';
import { findHomes } from '../../volumes/home.ts';
import { listLostVolumes } from '../../volumes/lost.ts';
import { usesAny } from '../../volumes/moves.ts';
import { listBlockingOperations } from '../../volumes/operations.ts';
import { listNewestBackups, type Run, type SavedVolume } from './catalogue.ts';

const namesShownMax = 20;

export interface RestorePlan {
  readonly volumes: readonly SavedVolume[];
  /** A sentence for each volume that is left as it is. */
  readonly skipped: readonly string[];
  readonly failures: readonly string[];
}

/**
 * Chooses the newest backup of each lost volume, and names as skipped each other volume that has a
 * backup. The store's records decide what is lost, so that a volume which a user has deleted stays
 * deleted.
 */
export function chooseAll(view: ClusterView, runs: readonly Run[], now: number, at?: string): RestorePlan {
  const lacks = at === undefined ? 'no complete backup has it' : `backup ${at} does not have it: leave out --at`;
  const newest = listNewestBackups(runs);
  const plan = { volumes: [] as SavedVolume[], skipped: [] as string[], failures: [] as string[] };
  const skip = (volume: string, why: string, saved: SavedVolume | undefined) =>
    plan.skipped.push(`skipped ${volume}: ${why}${saved === undefined ? '' : offerSkipped(view, saved, now)}`);
  for (const record of [...view.list('backup')].flatMap(({ folders }) => folders)) {
    const { volume, lineage } = record;
    const usable = findUsableCopy(view, record);
    const saved = newest.find((one) => one.volume === volume && one.lineage === lineage);
    // A moving volume is marked on both nodes for a while, but it is not lost.
    const [operation] = listBlockingOperations(view, volume);
    if (operation?.deadNode !== undefined)
      plan.failures.push(`cannot restore ${volume}: the cluster is ${operation.text}`);
    else if (operation !== undefined) skip(volume, `the cluster is ${operation.text}`, saved);
    else if (usable !== undefined) skip(volume, describeUsable(view, record, usable), saved);
    else if (saved === undefined) plan.failures.push(`cannot restore ${volume}: ${lacks}`);
    else plan.volumes.push({ ...saved, ...record });
  }
  const unrecorded = listUnrecordedBackups(view, runs);
  const unsaved = listUnsavedLostCopies(view);
  for (const { volume, node } of unsaved)
    skip(
      volume,
      `its latest files have no backup, and its tasks wait for node ${hostnameOf(node)}`,
      unrecorded.get(volume),
    );
  for (const [volume, saved] of unrecorded)
    if (!unsaved.some((copy) => copy.volume === volume)) skip(volume, describeUnrecorded(view, saved), saved);
  return { ...plan, volumes: sortNewestFirst(plan.volumes, runs) };
}

/** Lists by name the newest backup of each volume that the store does not record as saved. */
function listUnrecordedBackups(view: ClusterView, runs: readonly Run[]): ReadonlyMap<string, SavedVolume> {
  const all = runs
    .flatMap(({ volumes }) => volumes)
    .filter(({ volume }) => listBackupRecords(view, volume).length === 0);
  return new Map(all.map((saved) => [saved.volume, saved]));
}

/** Lists the copies that tasks wait for, and that no backup can replace. */
function listUnsavedLostCopies(view: ClusterView): readonly VolumeCopy[] {
  return [...view.list('node')]
    .flatMap((node) => listClaimedCopies(view, node))
    .filter((copy) => isOutOfReach(view, copy) && listOwners(view, copy).length > 0 && !findBackupRecord(view, copy))
    .filter(({ volume }) => listBlockingOperations(view, volume).length === 0);
}

function describeUsable(view: ClusterView, saved: SavedClaim, { node }: VolumeCopy): string {
  const text = `node ${hostnameOf(node)} has it`;
  const isInUse = findPresentCopy(view, saved)?.node.id === node.id;
  return isInUse ? text : `${text}, but its tasks wait for another copy: see "tscluster service ls"`;
}

function describeUnrecorded(view: ClusterView, saved: SavedClaim): string {
  const node = findUsableCopy(view, saved)?.node;
  if (node !== undefined) return `node ${hostnameOf(node)} has a volume of this name`;
  return 'the cluster does not count it as lost, as after "volume rm" or "stack rm --volumes"';
}

/**
 * Words the offer of the command that restores a volume which `--all` leaves out. The command comes
 * last in the line.
 */
function offerSkipped(view: ClusterView, saved: SavedVolume, now: number): string {
  const { volume, run, hostname } = saved;
  const home = findUsableCopy(view, saved)?.node;
  const isAmbiguous = listBackupRecords(view, volume).length > 1;
  const node = isAmbiguous ? ` --node ${home === undefined ? hostname : hostnameOf(home)}` : '';
  const backup = `its backup from ${formatAge(run.at, now)}`;
  const purpose = home === undefined ? `restore ${backup}` : `replace its files by ${backup} (a script needs --force)`;
  return `; to ${purpose}: tscluster volume restore ${volume} --at ${run.id}${node}`;
}

/**
 * Orders volumes so that the one which was saved last is restored first. The members of a
 * replicated database are saved one after another. If two members of etcd with older data start
 * first, they elect a leader and overwrite entries that the third member has committed. That member
 * then never catches up.
 */
function sortNewestFirst(volumes: readonly SavedVolume[], runs: readonly Run[]): readonly SavedVolume[] {
  const order = new Map(runs.flatMap((run) => run.volumes).map(({ snapshot }, index) => [snapshot.id, index]));
  const indexOf = ({ snapshot }: SavedVolume) => order.get(snapshot.id) ?? 0;
  return volumes.toSorted((one, other) => indexOf(other) - indexOf(one));
}

/** Plans the restore of one volume in its own place. */
export function chooseOne(view: ClusterView, runs: readonly Run[], volume: string, reference?: string): RestorePlan {
  const saved = chooseBackup(view, runs, volume, reference);
  if (isRemote(findDefinition(view, volume)))
    throw new ClusterError('failed_precondition', `volume "${volume}" is not a local volume any more`);
  return { volumes: [saved], skipped: [], failures: [] };
}

/**
 * Chooses the newest backup of one volume. If several copies have the volume's name, prefers the
 * copy for the node that `reference` names, and then the copy that is lost.
 */
export function chooseBackup(view: ClusterView, runs: readonly Run[], volume: string, reference?: string): SavedVolume {
  const known = listBackupRecords(view, volume);
  // The store's record has the current slots and generation, so it overrides what the backup says.
  const all = listNewestBackups(runs)
    .filter((saved) => saved.volume === volume)
    .map((saved) => ({ ...saved, ...known.find(({ lineage }) => lineage === saved.lineage) }));
  if (all.length === 0) {
    const where = runs.length === 1 ? `backup ${runs[0]?.id} does not have` : 'no backup of this cluster has';
    throw new ClusterError('not_found', `${where} a volume "${volume}"${suggestSavedNames(view, runs, volume)}`);
  }
  const node = reference === undefined ? undefined : lookUpNode(view, reference);
  const preferences: readonly ((saved: SavedVolume) => boolean)[] = [
    (saved) => known.some(({ lineage }) => lineage === saved.lineage),
    (saved) => findPresentCopy(view, saved)?.node.id === node?.id && node !== undefined,
    (saved) => findUsableCopy(view, saved) === undefined,
    (saved) => node !== undefined && listRestoredOwners(view, saved).every((consumer) => mayLiveOn(consumer, node)),
  ];
  const volumes = preferences.reduce((left, prefers) => (left.some(prefers) ? left.filter(prefers) : left), all);
  const [chosen, rival] = volumes;
  if (chosen !== undefined && rival === undefined) return chosen;
  const owners = listed(volumes.map(({ slots, hostname }) => `${slots.join(', ')} on node ${hostname}`));
  throw new ClusterError('invalid', `volume "${volume}" has a backup each for ${owners}: choose with --node`);
}

/**
 * Suggests names of saved volumes. The names come from the repository, because only the repository
 * knows a volume that was removed with its stack.
 */
export function suggestSavedNames(view: ClusterView, runs: readonly Run[], volume: string): string {
  const names = [...new Set(listNewestBackups(runs).map((saved) => saved.volume))].sort();
  if (names.length === 0) return stackVolumeHint(view, volume);
  const close = suggestion(volume, names);
  const meant = names.filter((name) => name === close || name.endsWith(`_${volume}`));
  const more = names.length > namesShownMax ? ', and more: see "tscluster backups ls"' : '';
  return hintOf(meant) || `; the saved volumes are ${names.slice(0, namesShownMax).join(', ')}${more}`;
}

/**
 * Returns the node to restore to: the one that the user has named, or else the best one. Errors:
 * `failed_precondition`, `not_found`.
 */
export function resolveTarget(view: ClusterView, saved: SavedClaim, reference: string | undefined, now: number): Node {
  const node = reference === undefined ? chooseRestoreTarget(view, saved, now) : lookUpNode(view, reference);
  if (node !== undefined && findRestoreRefusal(view, saved, node) === undefined) return node;
  const asked = node === undefined ? listCandidates(view) : [node];
  const reasons = asked.flatMap((one) => findRestoreRefusal(view, saved, one) ?? []).slice(0, 3);
  throw new ClusterError('failed_precondition', `${node ? '' : 'no node can take it: '}${reasons.join('; ')}`);
}

/**
 * Lists the nodes that are not down. Nodes that can run tasks come first, because the reasons for
 * which they refuse a restore have remedies.
 */
function listCandidates(view: ClusterView): readonly Node[] {
  const runsTasks = ({ status, spec }: Node) => status.state === 'ready' && spec.Availability === 'active';
  const nodes = [...view.list('node')].filter(({ status }) => status.state !== 'down');
  return [...nodes.filter(runsTasks), ...nodes.filter((node) => !runsTasks(node))];
}

/**
 * Looks a node up, and prefers a node that is not down: a new host often has the name of the host
 * that it replaces.
 */
function lookUpNode(view: ClusterView, reference: string): Node {
  const [node, second] = view.nodesByHostname(reference).filter(({ status }) => status.state !== 'down');
  return node !== undefined && second === undefined ? node : lookup(view, 'node', reference);
}

/** Lists the tasks that use the volume on the target, or on the node that has it now. */
export function listTasksInTheWay(
  view: ClusterView,
  lock: Pick<VolumeLock, 'volume' | 'to' | 'from'>,
): readonly Task[] {
  return listLockedNodeIds(lock).flatMap((id) => {
    const node = view.get('node', id);
    return [...view.tasksOfNode(id)].filter((task) => mayRunOn(task, node) && usesAny(task, [lock.volume], node));
  });
}

/**
 * Whether the task is a job or migration that would run twice if it were stopped. Its node may have
 * begun its command, whatever it has reported. A one-off is never repeated.
 */
export function isStartedJob(view: ClusterView, { desired, serviceId, serviceLabels }: Task): boolean {
  const service = view.get('service', serviceId);
  if (service === undefined || isOneOff(serviceLabels)) return false;
  return desired === TaskState.complete || (desired === TaskState.running && isMigration(view, service));
}

/**
 * Returns the labels for the restored volume. A backup may have no labels, so the result includes
 * the labels of the volume's mounts.
 */
export function collectLabels(view: ClusterView, saved: SavedVolume): Labels {
  const { volume } = saved;
  const named = [...view.servicesUsingVolume(volume)].map((service) => imaginedTask(service));
  const tasks = [...named, ...listRestoredOwners(view, saved).map(({ task }) => task)];
  const ofMounts = tasks.flatMap((task) => listMounts(task, volume)).map(({ VolumeOptions }) => VolumeOptions?.Labels);
  const all = [...ofMounts, saved.labels, findDefinition(view, volume)?.labels];
  return Object.fromEntries(all.flatMap((labels) => Object.entries(labels ?? {})));
}

/** Lists the service's volumes that are not available on any node. */
export function listMissingVolumes(view: ClusterView, service: Service): readonly string[] {
  return listOwningSlots(view, service)
    .flatMap((consumer) => [
      ...findHomes(view, consumer).filter((home) => isOutOfReach(view, home)),
      ...listLostVolumes(view, consumer),
    ])
    .map(({ volume }) => volume);
}
