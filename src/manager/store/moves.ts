import type { Move } from '../../model/move.ts';
import { TaskState } from '../../model/task-state.ts';
import { activeMoves, copyOn } from '../../tasks/moves.ts';
import { followsVolume, movableCopies, unconfirmed } from '../../tasks/recovered-volumes.ts';
import { isWanted } from '../../tasks/task.ts';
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
  for (const task of [...store.view.list('task')])
    if (movableCopies(store.view, task).length > 0) await store.transact((tx) => doubtTask(tx, task.id));
  const nodes = [...store.view.list('node')].filter(({ volumes }) => volumes !== undefined);
  for (const { id } of [...nodes, ...activeMoves(store.view)]) {
    await store.transact((tx) => {
      const [node, move] = [tx.get('node', id), tx.get('move', id)];
      if (node !== undefined) tx.update('node', unconfirmed(node));
      if (move !== undefined) tx.update('move', { ...move, isRecovered: true });
    });
  }
}

/**
 * The store may lack the first report of the task's volumes. And a node starts an assigned task
 * whatever became of them, so a successor has to pass the scheduler, which waits for the reports.
 */
function doubtTask(tx: Transaction, id: string): void {
  const task = tx.get('task', id);
  const node = task && tx.get('node', task.nodeId);
  if (task === undefined || node === undefined) return;
  const unreported = movableCopies(tx, task).filter(({ name }) => copyOn(node, name) === undefined);
  if (unreported.length > 0) tx.update('node', { ...node, volumes: [...(node.volumes ?? []), ...unreported] });
  if (!followsVolume(task) || task.jobIteration !== undefined || task.status.state >= TaskState.running) return;
  // An update does not try a slot again whose handover was shut down.
  const old = tx.get('task', task.replaces ?? '');
  const desired = old !== undefined && isWanted(old) ? TaskState.remove : TaskState.shutdown;
  tx.update('task', { ...task, desired, stopAskedAt: tx.now });
}
