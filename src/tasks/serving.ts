/**
 * Whether a task serves: it runs, is healthy, and no routed port that its slot had open refuses.
 * All code that chooses between tasks uses this file. Pure.
 */

import type { Node, Service, Task } from '../model/objects.ts';
import { TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { isShuttingDown } from './halt.ts';
import { listOwnRoutes, type TaskOrigin, translatePorts } from './ports/own-ports.ts';
import { isLiveOn } from './task.ts';

/**
 * Whether the task's work is over, by an unhealthy verdict or an exit, although its state may not
 * say so yet.
 */
export function isEnding({ status }: Pick<Task, 'status'>): boolean {
  return status.unhealthy === true || status.exited === true;
}

/**
 * Whether the task is healthy according to its node's last report. A node reports a task as running
 * only once it is healthy.
 */
export function isHealthy(task: Pick<Task, 'status'>): boolean {
  return task.status.state === TaskState.running && task.status.halted !== true && !isEnding(task);
}

/** Whether the task is healthy and wanted, and its node is not lost. */
export function isHealthyOn(task: Task, node: Node | undefined): boolean {
  return isHealthy(task) && isLiveOn(task, node);
}

export function isServing(task: Task, ports: readonly number[] = listSlotPorts(task)): boolean {
  return isHealthy(task) && listRefusedPorts(task, ports).length === 0;
}

/** Whether the task serves and is wanted, and its node is neither lost nor shutting down. */
export function isServingOn(task: Task, node: Node | undefined): boolean {
  return isLiveOn(task, node) && !isShuttingDown(node) && isServing(task);
}

/**
 * Lists those of the `ports` that the task refuses. A node never reports a port as closed if the
 * port has lost its route, or if the node cannot check it.
 */
export function listRefusedPorts(task: Task, ports: readonly number[] = listSlotPorts(task)): readonly number[] {
  return (task.status.routed?.closed ?? []).filter((port) => ports.includes(port));
}

/** Lists the routed ports that the task has opened, and does not refuse now. */
export function listOpenPorts({ acceptedPorts = [], status }: Task): readonly number[] {
  const { routed, halted } = status;
  return routed === undefined || halted || isEnding({ status })
    ? []
    : acceptedPorts.filter((port) => !routed.closed.includes(port));
}

function listSlotPorts({ expectedPorts = [], awaitedPorts = [], acceptedPorts = [] }: Task): readonly number[] {
  return [...expectedPorts, ...awaitedPorts, ...acceptedPorts];
}

/**
 * Lists the ports that a new task has to open before it serves. `inSlot`: the tasks of its slot. A
 * new slot goes by the service's other slots, or a bad release that also scales up would seem to
 * serve in the new slot.
 */
export function listPortsToExpect(
  successor: TaskOrigin,
  inSlot: readonly Task[],
  service: Service,
  view: ClusterView,
): readonly number[] {
  const routed = new Set(listOwnRoutes(successor, service, view).flatMap(({ port }) => port ?? []));
  return [...routed].filter((port) => {
    for (const task of inSlot.length > 0 ? inSlot : view.tasksOfService(service.id))
      if (translatePorts(task, listSlotPorts(task), { service, view, successor }).includes(port)) return true;
    return false;
  });
}
