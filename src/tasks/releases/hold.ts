/** Reads the record of code that was asked for, and has yet to get its first task. Pure. */
import type { Service, Task } from '../../model/objects.ts';
import type { Hold } from '../../model/services/service.ts';
import type { ClusterView } from '../../model/view.ts';
import { endedByItself, isOnNode } from '../task.ts';

/**
 * Returns the service's hold, which lasts until the update or the first task of its code begins.
 * The hold of a replaced revision is ignored.
 */
export function getHold(view: ClusterView, service: Service): Hold | undefined {
  const { id, hold, revision = 1, updateStatus, jobStatus } = service;
  if (hold?.revision !== revision || updateStatus !== undefined) return undefined;
  const isOfHold = (task: Task) => task.specVersion >= hold.specVersion && task.jobIteration === jobStatus?.iteration;
  for (const task of view.tasksOfService(id)) if (isOfHold(task) && hasBegun(task)) return undefined;
  return hold;
}

/** Whether the task, or one that it restarts, has got a node. */
export function hasBegun(task: Task): boolean {
  return isOnNode(task) || task.runningSince !== undefined || endedByItself(task) || task.restarts.length > 0;
}
