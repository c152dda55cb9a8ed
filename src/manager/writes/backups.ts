/**
 * Every change of the records of backups (`model/backups/backup.ts`). Each function belongs in one
 * transaction.
 */

import { defined, nonEmpty } from '../../lib/defined.ts';
import type { BackupRecord, BackupStatus, ErasedParts, RunMark, SavedClaim } from '../../model/backups/backup.ts';
import { getBackupSecretName } from '../../model/backups/restic-env.ts';
import { sameSpec } from '../../model/equal.ts';
import type { Node } from '../../model/objects.ts';
import type { Claim } from '../../model/volumes/claim.ts';
import { findBackupRecord, findPresentCopy, listBackupRecords } from '../../volumes/backups/backups.ts';
import { getCopy } from '../../volumes/claims.ts';
import type { Transaction } from '../store/port.ts';
import { drawStamp, forgetLostClaims, putClaim, transferClaim } from './claims.ts';
import { forgetStartsOnVolume } from './interrupted-starts.ts';

/** How many unfinished erasures the store remembers. */
const erasingMax = 100;

export function changeBackupStatus(tx: Transaction, change: (status: BackupStatus) => BackupStatus): void {
  const cluster = tx.cluster();
  if (cluster === undefined) return;
  const backups = change(cluster.backups ?? { since: cluster.meta.createdAt });
  if (!sameSpec(backups, cluster.backups)) tx.update('cluster', { ...cluster, backups });
}

/**
 * Suspends the runs after the restore of a cluster. The run that has saved this state is no run of
 * this cluster, and is forgotten.
 */
export function suspendBackups(tx: Transaction): void {
  if (getBackupSecretName(tx) === '') return;
  changeBackupStatus(tx, ({ stoppedServices }) => ({ since: tx.now, isHeld: true, ...defined({ stoppedServices }) }));
}

/** Records an erasure before its first step, so that a later command can finish it. */
export function beginErasure(tx: Transaction, volume: string, { runId, parts }: ErasedParts): void {
  changeBackupStatus(tx, (status) => {
    const erasing = [...new Set([...(status.erasing ?? []), volume])].slice(-erasingMax);
    const earlier = status.erased?.runId === runId ? status.erased.parts : [];
    return { ...status, erasing, erased: { runId, parts: [...new Set([...earlier, ...parts])] } };
  });
}

export function endErasure(tx: Transaction, volume: string): void {
  changeBackupStatus(tx, ({ erasing = [], ...status }) => ({
    ...status,
    ...nonEmpty({ erasing: erasing.filter((name) => name !== volume) }),
  }));
}

function putRecords(tx: Transaction, id: string, records: readonly BackupRecord[]): void {
  const row = tx.get('backup', id);
  if (records.length === 0) tx.remove('backup', id);
  else if (row === undefined) tx.create('backup', { id, folders: records });
  else if (!sameSpec(row.folders, records)) tx.update('backup', { id, folders: records });
}

/** Records a copy that a run has saved, unless a user has deleted it during the run. */
export function noteUnlessDeleted(tx: Transaction, saved: SavedClaim): void {
  const isIts = ({ volume, stamp }: Claim) => volume === saved.volume && stamp?.lineage === saved.lineage;
  if (findPresentCopy(tx, saved) !== undefined || tx.cluster()?.lostClaims?.some(isIts)) noteSaved(tx, saved);
}

/**
 * Records that the copy has a backup. If the copy is lost, its owners then wait for a restore,
 * unless each owner has a failover delay.
 */
function noteSaved(tx: Transaction, { volume, lineage, generation, slots }: SavedClaim): void {
  const saved = { volume, lineage, generation, slots };
  const all = listBackupRecords(tx, volume);
  const present = findPresentCopy(tx, saved);
  const replaced = present && findBackupRecord(tx, present);
  const last = all.find((one) => one.lineage === lineage)?.last;
  const others = all.filter((one) => one.lineage !== lineage && one !== replaced);
  putRecords(tx, volume, [...others, { ...saved, ...defined({ last }) }]);
}

/** Records the newest run of each lineage, as `newest` finds it in the repository. */
export function noteNewest(tx: Transaction, volume: string, newest: (lineage: string) => RunMark | undefined): void {
  const records = listBackupRecords(tx, volume).map((one) => ({ ...one, ...defined({ last: newest(one.lineage) }) }));
  putRecords(tx, volume, records);
}

/**
 * Forgets the backup of a copy that a user has deleted. Without `node`, forgets the backups of the
 * whole volume. Call it before the claim ends.
 */
export function forgetBackup(tx: Transaction, volume: string, node?: Node): void {
  const meant = node && findBackupRecord(tx, { volume, node });
  putRecords(tx, volume, node === undefined ? [] : listBackupRecords(tx, volume).filter((one) => one !== meant));
}

/** Gives the claim to the files that a restore has put on the node. */
export function adoptRestored(tx: Transaction, saved: SavedClaim, node: Node): void {
  const { volume, lineage, slots } = saved;
  const present = findPresentCopy(tx, saved);
  forgetStartsOnVolume(tx, volume, [node.id, present?.node.id]);
  // A claim that still exists has the current slots, and is transferred. Otherwise the backup's
  // slots get a new claim.
  if (present?.claim !== undefined) transferClaim(tx, present, node, 'bound');
  else {
    const stamp = drawStamp(tx, getCopy(tx, node, volume), lineage);
    putClaim(tx, node.id, volume, { volume, state: 'bound', slots, stamp });
  }
  forgetLostClaims(tx, (lost) => lost.volume === volume && lost.stamp?.lineage === lineage);
  // The record gets the new generation, so that the copy of a host that returns never passes for
  // these files.
  const { claim } = getCopy(tx, tx.get('node', node.id) ?? node, volume);
  if (claim?.stamp !== undefined) noteSaved(tx, { volume, ...claim.stamp, slots: claim.slots });
}
