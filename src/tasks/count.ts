/** How many tasks of a service run, and how many should. Pure. */
import { jobSizeOf, replicasOf } from '../model/defaults.ts';
import type { Service, Task } from '../model/objects.ts';
import { isBetweenRuns } from '../model/services/job.ts';
import { isStopped } from '../model/services/stopped.ts';
import { TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { isHealthy, isHealthyOn } from './serving.ts';
import { hasContainer, isLost, isWanted, mayRunOn } from './task.ts';
import { isUpToDate } from './up-to-date.ts';

export interface TaskCounts {
  readonly running: number;
  /** A job's completed tasks are left out: clients add them for the total. */
  readonly desired: number;
  readonly completed: number;
}

/**
 * Counts a service's running, desired and completed tasks. Of a job, only the current execution
 * counts.
 */
export function countTasks(view: ClusterView, service: Service): TaskCounts {
  let running = 0;
  let completed = 0;
  let filled = 0;
  for (const task of view.tasksOfService(service.id)) {
    if (task.jobIteration !== service.jobStatus?.iteration) continue;
    if (task.status.state === TaskState.complete) {
      completed += 1;
      continue;
    }
    if (isHealthyOn(task, view.get('node', task.nodeId))) running += 1;
    if (fillsSlot(view, task)) filled += 1;
  }
  return {
    running,
    desired: isStopped(service) || isBetweenRuns(service) ? 0 : desiredTasks(service, filled),
    completed,
  };
}

/**
 * Counts the tasks that still run although they have to stop. If no task is desired, tasks that are
 * not healthy count too, because scripts take `0/0` to mean that nothing writes any more.
 */
export function countStopping(view: ClusterView, service: Service, { desired }: TaskCounts): number {
  let stopping = 0;
  for (const task of view.tasksOfService(service.id)) {
    const node = view.get('node', task.nodeId);
    if (!mayRunOn(task, node) || isHealthyOn(task, node)) continue;
    if (desired === 0 ? hasContainer(task) : isHealthy(task)) stopping += 1;
  }
  return stopping;
}

/** Counts the tasks that run the service's present spec, and are to go on running. */
export function countUpdated(view: ClusterView, service: Service): number {
  const isUpdated = (task: Task): boolean =>
    isWanted(task) && isHealthyOn(task, view.get('node', task.nodeId)) && isUpToDate(task, service, view);
  return [...view.tasksOfService(service.id)].filter(isUpdated).length;
}

/**
 * Returns how many tasks the service should have. For a global service this is the number of filled
 * slots, since only eligible nodes have a slot.
 */
function desiredTasks({ spec }: Service, filled: number): number {
  if (spec.Mode.Replicated !== undefined) return replicasOf(spec);
  return spec.Mode.ReplicatedJob === undefined ? filled : jobSizeOf(spec).maxConcurrent;
}

/**
 * Whether the task is the one that fills its slot. A task that is about to take over does not count
 * beside the old one.
 */
function fillsSlot(view: ClusterView, task: Task): boolean {
  if (!isWanted(task) || isLost(task, view.get('node', task.nodeId))) return false;
  const old = task.handover === undefined ? undefined : view.get('task', task.replaces ?? '');
  return old === undefined || !isWanted(old);
}
