/** The only writes of `Task.leave`. See `tasks/leave.ts`. */
import type { Leave, Task } from '../../model/task.ts';
import { acceptsLeave } from '../../tasks/leave.ts';
import type { Transaction } from '../store/port.ts';

export function askToLeave(tx: Transaction, task: Task, request: Omit<Leave, 'since'>): void {
  if (acceptsLeave(task, request.reason)) tx.update('task', { ...task, leave: { ...request, since: tx.now } });
}

export function cancelLeave(tx: Transaction, taskId: string): void {
  const task = tx.get('task', taskId);
  if (task?.leave === undefined) return;
  const { leave: _, ...staying } = task;
  tx.update('task', staying);
}
