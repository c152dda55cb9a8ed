/**
 * Tracks which stopping tasks still have open requests from the proxies, and decides whether a stop
 * waits for those requests. Pure.
 */
import type { Task } from '../../../model/objects.ts';
import { isProxyNode } from '../../../model/routes/routing.ts';
import type { ClusterView } from '../../../model/view.ts';
import { countTasks } from '../../../tasks/count.ts';
import { isServingOn } from '../../../tasks/serving.ts';

export class OpenRequests {
  readonly #view: ClusterView;
  /**
   * The tasks with open requests, by the node that has reported them. A report outlasts its
   * session, because the proxy outlasts its daemon.
   */
  readonly #busyTasks = new Map<string, ReadonlySet<string>>();

  constructor(view: ClusterView) {
    this.#view = view;
  }

  report(nodeId: string, taskIds: readonly string[]): void {
    const node = taskIds.length === 0 ? undefined : this.#view.get('node', nodeId);
    if (node !== undefined && isProxyNode(this.#view, node)) this.#busyTasks.set(nodeId, new Set(taskIds));
    else this.#busyTasks.delete(nodeId);
  }

  delaysStop(taskId: string): boolean {
    if (![...this.#busyTasks.values()].some((ids) => ids.has(taskId))) return false;
    const task = this.#view.get('task', taskId);
    return task !== undefined && !isInTheWay(this.#view, task);
  }
}

/**
 * Whether the task must stop without waiting for its open requests. That is so if no other task of
 * the service serves, because the wait would lengthen an outage.
 */
function isInTheWay(view: ClusterView, { serviceId, spec }: Task): boolean {
  const service = view.get('service', serviceId);
  // A removed service that is created again would not wait for this task before it uses the same
  // files.
  if (service === undefined) return (spec.ContainerSpec.Mounts ?? []).length > 0;
  const serves = (other: Task) => isServingOn(other, view.get('node', other.nodeId));
  return ![...view.tasksOfService(serviceId)].some(serves) && countTasks(view, service).desired > 0;
}
