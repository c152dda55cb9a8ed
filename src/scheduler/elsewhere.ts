/** Whether a running task could run on another node, too. Pure. */
import type { Service, Task } from '../model/objects.ts';
import type { ClusterView } from '../model/view.ts';
import { isOnNode } from '../tasks/task.ts';
import { filtersFor, firstRefusal } from './filters.ts';
import { isReady, NodeInfo } from './node-info.ts';

/**
 * Whether another node would take the task with the service's current spec. This check needs no
 * index: it reads the tasks of one node after the other, until a node fits.
 */
export function fitsElsewhere(view: ClusterView, { spec }: Service, task: Task): boolean {
  const filters = filtersFor({ ...task, spec: spec.TaskTemplate });
  const constraints = filters.filter(({ name }) => name === 'constraint');
  for (const node of view.list('node')) {
    if (node.id === task.nodeId || !isReady(node)) continue;
    const info = new NodeInfo(node);
    if (info.isUnfit || firstRefusal(constraints, info) !== undefined) continue;
    for (const other of view.tasksOfNode(node.id)) if (isOnNode(other)) info.put(other);
    if (firstRefusal(filters, info) === undefined) return true;
  }
  return false;
}
