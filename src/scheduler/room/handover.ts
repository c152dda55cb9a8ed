/** Whether only its own predecessor keeps a start-first task from getting a node. Pure. */
import type { Task } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { isOnNode, isWanted } from '../../tasks/task.ts';
import type { ClusterIndex } from '../cluster-index.ts';
import { refusalAt } from '../schedule.ts';

/** Whether the task would fit in its predecessor's place, but not beside it. */
export function needsPredecessorRoom(index: ClusterIndex, task: Task): boolean {
  const info = task.handover === 'start-first' ? index.infoOfTask(task.replaces ?? '') : undefined;
  if (info === undefined || refusalAt(info, task) === undefined) return false;
  return refusalAt(info, { ...task, handover: 'stop-first' }) === undefined;
}

/** Lists the service's tasks that were asked to stop, and still have their room. */
export function listStoppingTasks(view: ClusterView, serviceId: string): readonly Task[] {
  return [...view.tasksOfService(serviceId)].filter((task) => !isWanted(task) && isOnNode(task));
}

/** Whether the task gets room as soon as one of the `stopping` tasks has ended. */
export function getsRoomSoon(index: ClusterIndex, task: Task, stopping: readonly Task[]): boolean {
  return stopping.some(({ id }) => {
    const info = index.infoOfTask(id);
    if (info === undefined || (task.pinned === true && task.nodeId !== info.node.id)) return false;
    return info.without(id, () => refusalAt(info, task) === undefined);
  });
}
