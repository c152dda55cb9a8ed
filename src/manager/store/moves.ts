import type { Move } from '../../model/move.ts';
import { activeMoves } from '../../tasks/moves.ts';
import { unconfirmed } from '../../tasks/recovered-volumes.ts';
import type { Store, Transaction } from './port.ts';

/** It also writes both nodes, so that two moves of one volume that begin at once conflict. */
export function beginMove(tx: Transaction, move: Omit<Move, 'meta' | 'phase'>): void {
  tx.create('move', { ...move, phase: 'copying' });
  for (const id of [move.from, move.to]) {
    const node = tx.get('node', id);
    if (node !== undefined) tx.update('node', node);
  }
}

/** After a recovery, before any loop runs: see `tasks/recovered-volumes.ts`. */
export async function doubtVolumes(store: Store): Promise<void> {
  const nodes = [...store.view.list('node')].filter(({ volumes }) => volumes !== undefined);
  for (const { id } of [...nodes, ...activeMoves(store.view)]) {
    await store.transact((tx) => {
      const [node, move] = [tx.get('node', id), tx.get('move', id)];
      if (node !== undefined) tx.update('node', unconfirmed(node));
      if (move !== undefined) tx.update('move', { ...move, isRecovered: true });
    });
  }
}
