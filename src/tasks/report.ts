import type { Task, TaskStatus } from '../model/objects.ts';
import { isTerminal, TaskState } from '../model/task-state.ts';

/** Applies a status report to the task. `now` is the leader's time. */
export function reported(task: Task, status: TaskStatus, now: number): Task {
  const starts = status.state === TaskState.running && task.status.state < TaskState.running;
  const ends = isTerminal(status.state) && !isTerminal(task.status.state);
  const stamps = { ...(starts ? { runningSince: now } : {}), ...(ends ? { endedAt: now } : {}) };
  const isEvicted = task.evictedAt !== undefined && status.state === TaskState.shutdown;
  return { ...task, status: isEvicted ? { ...status, ...evicted } : status, ...stamps };
}

/** Docker's message for an evicted task. */
const message = 'assigned node no longer meets constraints';
const evicted = { state: TaskState.rejected, message, err: message };
