/**
 * Every change of a lock (`model/volumes/volume-lock.ts`). Each function belongs in one
 * transaction.
 */

import { ClusterError } from '../../lib/errors.ts';
import { listLockedNodeIds, type VolumeLock, volumeLocksMax } from '../../model/volumes/volume-lock.ts';
import { restartDeadlines } from '../../volumes/moves.ts';
import { listBlockingOperations, listLocks, listOperations, refuseDuring } from '../../volumes/operations.ts';
import type { Transaction } from '../store/port.ts';

/**
 * Stores the lock, unless it is stored already. Errors: `conflict` while another operation has the
 * volume.
 */
export function beginLock(tx: Transaction, lock: VolumeLock): void {
  const locks = listLocks(tx);
  if (locks.some(({ id }) => id === lock.id)) return;
  refuseDuring([...listBlockingOperations(tx, lock.volume), ...listOperations(tx, lock.volume, lock.to)]);
  if (locks.length >= volumeLocksMax)
    throw new ClusterError('conflict', `${volumeLocksMax} imports are under way: try again after them`);
  putLocks(tx, [...locks, lock]);
  // The nodes are written unchanged. A move writes its nodes too, so a move that begins at the same
  // moment conflicts with this transaction.
  for (const node of listLockedNodeIds(lock).flatMap((id) => tx.get('node', id) ?? [])) tx.update('node', node);
}

/**
 * Marks as abandoned the locks of operations that have ended without knowing what the node has
 * done. `manager/volumes/locks.ts` finds that out, and ends the locks.
 */
export function abandonLocks(tx: Transaction, isMeant: (lock: VolumeLock) => boolean): void {
  const locks = listLocks(tx);
  if (!locks.some((lock) => isMeant(lock) && !lock.isAbandoned)) return;
  putLocks(
    tx,
    locks.map((lock) => (isMeant(lock) ? { ...lock, isAbandoned: true } : lock)),
  );
}

/** Removes the lock, so that the tasks which have waited for it can start. */
export function endLock(tx: Transaction, id: string): void {
  const locks = listLocks(tx);
  const lock = locks.find((one) => one.id === id);
  if (lock === undefined) return;
  putLocks(
    tx,
    locks.filter((one) => one !== lock),
  );
  for (const task of restartDeadlines(tx, [lock.volume], tx.now)) tx.update('task', task);
}

function putLocks(tx: Transaction, locks: readonly VolumeLock[]): void {
  const stored = tx.cluster();
  if (stored === undefined) return;
  const { volumeHolds: _, ...cluster } = stored;
  tx.update('cluster', locks.length === 0 ? cluster : { ...cluster, volumeHolds: locks });
}
