/** Erases a deleted volume from this cluster's backups. `design/backups.md` has the reasons. */

import { ClusterError, messageOf, refused } from '../../lib/errors.ts';
import { listed } from '../../lib/listed.ts';
import { plural } from '../../lib/text.ts';
import type { EraseRequest } from '../../model/messages/backups.ts';
import type { ClusterView } from '../../model/view.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { formatAge } from '../../volumes/backups/backups.ts';
import { describeRecord, listNamingServices } from '../../volumes/named.ts';
import { listOperations, refuseDuring } from '../../volumes/operations.ts';
import { beginErasure, endErasure } from '../writes/backups.ts';
import { type Catalogue, filterOwnSnapshots, filterVolumeSnapshots, type Run } from './catalogue.ts';
import type { BackupContext } from './context.ts';
import { askForHolders } from './holders.ts';
import { suggestSavedNames } from './restore-plan.ts';

/** Erases the volume's backups. Without `force`, it only says what it would erase. */
export async function erase(context: BackupContext, request: EraseRequest, catalogue: Catalogue): Promise<void> {
  const { store, clock, repository, clusterId, progress, signal, confirmLead } = context;
  const { volume, force } = request;
  const { snapshots, runs, doubt } = catalogue;
  // The unreadable snapshot may be one of this volume.
  if (doubt !== undefined) throw refused(`cannot erase ${volume}: ${doubt}`);
  const all = filterVolumeSnapshots(snapshots, volume);
  const ids = filterOwnSnapshots(all, clusterId).map(({ id }) => id);
  if (ids.length === 0 && store.view.cluster()?.backups?.erasing?.includes(volume) !== true) {
    const hint = suggestSavedNames(store.view, runs, volume);
    throw new ClusterError('not_found', `no backup of this cluster has a volume "${volume}"${hint}`);
  }
  refuseRecorded(store.view, volume);
  await refuseHeldByNodes(context, volume);
  if (all.length > ids.length)
    progress.warn(`the backups of another cluster have a volume "${volume}" too, and keep it`);
  progress.warnings.push(...warnOfOldCopies(store.view, volume));
  if (!force) {
    progress.refusal = describeErasure(volume, ids.length, runs, clock.now());
    return;
  }
  // Storage that deletes no lock fails the next step, with a better reason.
  await repository.unlock(signal).catch(() => signal.throwIfAborted());
  const newest = runs.at(-1);
  const parts = (newest?.volumes ?? []).flatMap((saved) => (saved.volume === volume ? saved.part : []));
  await store.transact((tx) => {
    refuseRecorded(tx, volume);
    beginErasure(tx, volume, { runId: newest?.id ?? '', parts });
  });
  await confirmLead();
  progress.begin(`erasing ${volume}`);
  await repository.erase(ids, signal).catch((cause: unknown) => {
    const why = messageOf(signal.aborted ? signal.reason : cause);
    const advice = `once the repository is free and its storage allows deletion, repeat "tscluster backups rm ${volume}"`;
    throw refused(`the repository may still have the data of ${volume}: ${why}; ${advice}`);
  });
  await store.transact((tx) => endErasure(tx, volume));
  progress.lines.push(`erased ${volume} from the backups`);
}

/** Refuses a volume that the store does not count as deleted. Errors: `conflict`. */
function refuseRecorded(view: ClusterView, volume: string): void {
  const services = listNamingServices(view, volume).map(({ spec }) => spec.Name);
  if (services.length > 0)
    throw makeRefusal(
      volume,
      `it is named by ${listed(services)}: remove each service or its mount, and then the volume`,
    );
  refuseDuring(listOperations(view, volume));
  const record = describeRecord(view, volume);
  if (record !== undefined) throw makeRefusal(volume, `${record}: ${offerRemoval(volume)}`);
}

/**
 * Refuses a volume that a node has or may have. Any silent node counts, because `volume rm --force`
 * makes the store forget such a node's copy. Errors: `conflict`.
 */
async function refuseHeldByNodes(context: BackupContext, volume: string): Promise<void> {
  const { holding, silent } = await askForHolders(context, volume);
  if (holding.length > 0)
    throw makeRefusal(volume, `it is on node ${listed(holding.map(hostnameOf))}: ${offerRemoval(volume)}`);
  if (silent.length === 0) return;
  const advice = 'try again when the node is back, or after "tscluster node rm" if it is gone for good';
  throw makeRefusal(volume, `node ${listed(silent.map(hostnameOf))} may have it, but no answer has come: ${advice}`);
}

function makeRefusal(volume: string, why: string): ClusterError {
  return new ClusterError('conflict', `cannot erase ${volume}: ${why}`);
}

function offerRemoval(volume: string): string {
  return `delete it first with "tscluster volume rm ${volume}"`;
}

/** Names the files that a restore or an import has set aside under another name. */
function warnOfOldCopies(view: ClusterView, volume: string): readonly string[] {
  return [...view.list('node')].flatMap((node) =>
    (node.volumes ?? [])
      .filter(({ mark }) => mark?.of === volume)
      .map(({ name }) => `node ${hostnameOf(node)} keeps an old copy: delete it with "tscluster volume rm ${name}"`),
  );
}

/** Says what the erasure would do, for the question that a user gets before it. */
function describeErasure(volume: string, count: number, runs: readonly Run[], now: number): string {
  if (count === 0) return `an earlier erasure of volume "${volume}" has not ended. This deletes the rest of its data.`;
  const newest = runs.findLast(({ volumes }) => volumes.some((saved) => saved.volume === volume));
  const age = newest === undefined ? '' : `, the newest from ${formatAge(newest.at, now)}`;
  return `volume "${volume}" has ${plural(count, 'backup')}${age}. Once it is erased, nothing can bring its files back.`;
}
