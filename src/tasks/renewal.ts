/**
 * Many programs, such as the consumers of a queue, end on purpose after some work or some time, and
 * leave it to the restart policy to renew them. Such an end is no failure of their release. Pure.
 */
import type { Service, Task } from '../model/objects.ts';
import { updateConfigOf } from '../model/releases/update.ts';
import { isServer } from '../model/routes/routing.ts';
import type { Renewal } from '../model/task.ts';
import { TaskState } from '../model/task-state.ts';
import { workedSince } from './ports/awaited-ports.ts';
import { endOf } from './restarts.ts';
import { isJob } from './slot.ts';
import { endedByItself } from './task.ts';
import { measureWorkMs } from './work-duration.ts';

/**
 * Returns the slot's first task that outlived the monitor period and ended with 0, if that is this
 * task or one that it renews. A failure since then ends the record.
 */
export function findRenewal(task: Task, service: Service): Renewal | undefined {
  const isComplete = task.status.state === TaskState.complete;
  if (!isComplete && (task.renews === undefined || task.status.unhealthy || endedByItself(task))) return undefined;
  // A service that clients connect to is down whenever its task ends.
  if (isJob(service) || isServer(service.spec)) return undefined;
  if (task.renews !== undefined) return task.renews;
  const workMs = measureWorkMs(task, endOf(task));
  if (workMs <= updateConfigOf(service).monitorMs) return undefined;
  return { taskId: task.id, since: workedSince(task) ?? endOf(task) - workMs };
}

/** Whether the task has ended by itself, and that end is no renewal. */
export function hasCrashed(task: Task, service: Service): boolean {
  return endedByItself(task) && findRenewal(task, service) === undefined;
}
