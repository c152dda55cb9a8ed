/** Which tasks of a host that shuts down can run elsewhere. Pure. */
import type { Task } from '../model/objects.ts';
import { constraintsMatch } from '../model/values/constraint.ts';
import type { ClusterView } from '../model/view.ts';
import { awaitsHost } from '../tasks/halt.ts';
import { imagineSuccessor } from '../tasks/hypothetical-task.ts';
import { mayMove } from '../tasks/restarts.ts';
import { isLive } from '../tasks/task.ts';
import { listNeededSources } from '../volumes/binds.ts';
import { ClusterIndex } from './cluster-index.ts';
import { filtersFor, firstRefusal } from './filters.ts';

/**
 * Lists the ids of the node's tasks that would be replaced as soon as they are halted, and for
 * whose successor another node has room. Each task is judged as if it alone needed that room.
 */
export function listMovableTasks(view: ClusterView, nodeId: string, now: number): readonly string[] {
  const free = [...view.tasksOfNode(nodeId)].filter((task) => isFreeToMove(view, task));
  const successors = new Map(free.map((task) => [task.id, imagineSuccessor(view, task, now)]));
  for (const node of view.list('node')) {
    const allowed = [...successors].filter(([, { spec }]) => constraintsMatch(spec.Placement?.Constraints, node));
    if (node.id === nodeId || allowed.length === 0) continue;
    const info = ClusterIndex.of([node], view.tasksOfNode(node.id), now).get(node.id);
    for (const [id, successor] of allowed)
      if (info !== undefined && firstRefusal(filtersFor(successor), info) === undefined) successors.delete(id);
  }
  return free.map(({ id }) => id).filter((id) => !successors.has(id));
}

function isFreeToMove(view: ClusterView, task: Task): boolean {
  const service = view.get('service', task.serviceId);
  if (service === undefined || !isLive(task) || task.pinned === true || !mayMove(task)) return false;
  return !awaitsHost(task, service) && listNeededSources(view, task).length === 0;
}
