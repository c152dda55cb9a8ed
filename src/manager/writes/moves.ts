/** The changes of the store at the beginning and the end of a move, and after a recovery. */

import type { Node } from '../../model/objects.ts';
import type { Move } from '../../model/volumes/move.ts';
import { getCopy } from '../../volumes/claims.ts';
import { listActiveMoves } from '../../volumes/moves.ts';
import type { Store, Transaction } from '../store/port.ts';
import { followLatestCopy, renewClaim, transferClaim } from './claims.ts';
import { moveInterruptedStarts } from './interrupted-starts.ts';

/**
 * Stores a new move. It also writes both nodes, so that two moves of one volume that begin at once
 * conflict.
 */
export function beginMove(tx: Transaction, move: Omit<Move, 'meta' | 'phase'>): void {
  tx.create('move', { ...move, phase: 'copying' });
  touchNodes(tx, move);
}

/** Writes both nodes unchanged, so that the transaction conflicts with others that write them. */
function touchNodes(tx: Transaction, { from, to }: Pick<Move, 'from' | 'to'>): void {
  for (const id of [from, to]) {
    const node = tx.get('node', id);
    if (node !== undefined) tx.update('node', node);
  }
}

/**
 * Gives the claims to the copies that a move leaves current, with a higher generation than that of
 * the other copies. Call it in the transaction that ends the move.
 */
export function updateClaimsAfterMove(tx: Transaction, { phase, volumes, from, to }: Move): void {
  // The nodes are written so that a report which is stored at the same time conflicts: that report
  // still sees the move, and leaves the claims to the move's end.
  touchNodes(tx, { from, to });
  for (const volume of volumes) {
    const [source, target] = [tx.get('node', from), tx.get('node', to)];
    if (phase === 'done' && target !== undefined) {
      const copy = source && getCopy(tx, source, volume);
      if (copy?.claim !== undefined) transferClaim(tx, copy, target, 'bound', copy.claim.stamp);
      moveInterruptedStarts(tx, volume, from, to);
    }
    followLatestCopy(tx, volume);
    const node = phase === 'done' ? target : source;
    if (node !== undefined) renewClaim(tx, { node, volume });
  }
}

/**
 * Marks all nodes and moves as in doubt after a recovery, since the disks may be further than the
 * store. Call it before any loop runs.
 */
export async function awaitReports(store: Store): Promise<void> {
  for (const { id } of [...store.view.list('node'), ...listActiveMoves(store.view)]) {
    await store.transact((tx) => {
      const [node, move] = [tx.get('node', id), tx.get('move', id)];
      // A node that has never connected is not marked: it is like a node that joined later, and
      // would never count as down.
      if (node !== undefined && node.status.state !== 'unknown') tx.update('node', markUnreported(node));
      if (move !== undefined) tx.update('move', { ...move, isRecovered: true });
    });
  }
}

function markUnreported(node: Node): Node {
  const doubt = node.status.state === 'down' ? ({ isDoubtful: true } as const) : {};
  const claims = node.claims?.map(({ isDoubtful: _, ...claim }) => ({ ...claim, ...doubt }));
  return { ...node, ...(claims && { claims }), isUnreported: true };
}
