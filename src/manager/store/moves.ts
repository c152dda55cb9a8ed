import type { Move } from '../../model/move.ts';
import type { Transaction } from './port.ts';

/** It also writes both nodes, so that two moves of one volume that begin at once conflict. */
export function beginMove(tx: Transaction, move: Omit<Move, 'meta' | 'phase'>): void {
  tx.create('move', { ...move, phase: 'copying' });
  for (const id of [move.from, move.to]) {
    const node = tx.get('node', id);
    if (node !== undefined) tx.update('node', node);
  }
}
