/**
 * Every change of a hold (`model/volumes/volume-hold.ts`). Each function belongs in one
 * transaction.
 */

import { ClusterError } from '../../lib/errors.ts';
import { listHeldNodeIds, type VolumeHold, volumeHoldsMax } from '../../model/volumes/volume-hold.ts';
import { restartDeadlines } from '../../volumes/moves.ts';
import { listBlockingOperations, listHolds, listOperations, refuseDuring } from '../../volumes/operations.ts';
import type { Transaction } from '../store/port.ts';

/**
 * Stores the hold, unless it is stored already. Errors: `conflict` while another operation has the
 * volume.
 */
export function beginHold(tx: Transaction, hold: VolumeHold): void {
  const holds = listHolds(tx);
  if (holds.some(({ id }) => id === hold.id)) return;
  refuseDuring([...listBlockingOperations(tx, hold.volume), ...listOperations(tx, hold.volume, hold.to)]);
  if (holds.length >= volumeHoldsMax)
    throw new ClusterError('conflict', `${volumeHoldsMax} imports are under way: try again after them`);
  putHolds(tx, [...holds, hold]);
  // The nodes are written unchanged. A move writes its nodes too, so a move that begins at the same
  // moment conflicts with this transaction.
  for (const node of listHeldNodeIds(hold).flatMap((id) => tx.get('node', id) ?? [])) tx.update('node', node);
}

/**
 * Marks as abandoned the holds of operations that have ended without knowing what the node has
 * done. `manager/volumes/holds.ts` finds that out, and ends the holds.
 */
export function abandonHolds(tx: Transaction, isMeant: (hold: VolumeHold) => boolean): void {
  const holds = listHolds(tx);
  if (!holds.some((hold) => isMeant(hold) && !hold.isAbandoned)) return;
  putHolds(
    tx,
    holds.map((hold) => (isMeant(hold) ? { ...hold, isAbandoned: true } : hold)),
  );
}

/** Removes the hold, so that the tasks which have waited for it can start. */
export function endHold(tx: Transaction, id: string): void {
  const holds = listHolds(tx);
  const hold = holds.find((one) => one.id === id);
  if (hold === undefined) return;
  putHolds(
    tx,
    holds.filter((one) => one !== hold),
  );
  for (const task of restartDeadlines(tx, [hold.volume], tx.now)) tx.update('task', task);
}

function putHolds(tx: Transaction, holds: readonly VolumeHold[]): void {
  const stored = tx.cluster();
  if (stored === undefined) return;
  const { volumeHolds: _, ...cluster } = stored;
  tx.update('cluster', holds.length === 0 ? cluster : { ...cluster, volumeHolds: holds });
}
