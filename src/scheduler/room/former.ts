/**
 * The room that a slot keeps from one task to the next. An ended task shows the room until its
 * successor exists, and the successor then records the room, so a new leader needs no history.
 * Pure.
 */
import { defined } from '../../lib/defined.ts';
import type { Service, Task } from '../../model/objects.ts';
import type { KeptRoom } from '../../model/task.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ClusterView } from '../../model/view.ts';
import { listAbsentDependencies } from '../../releases/absent-dependency.ts';
import { startsAfresh } from '../../tasks/outcome.ts';
import { keepsCrashing, mayMove, shouldRestart } from '../../tasks/restarts.ts';
import { endedByItself, isInSlot, isOnNode, isWanted, waitOf } from '../../tasks/task.ts';
import { hostPortNames } from '../node-info.ts';
import { findBond } from './only-node.ts';

/** Whether other tasks can leave a node too full for this one. */
export function needsRoom(task: Task): boolean {
  const { NanoCPUs, MemoryBytes, GenericResources } = task.spec.Resources?.Reservations ?? {};
  if (NanoCPUs || MemoryBytes || GenericResources?.length || task.spec.Placement?.MaxReplicas) return true;
  return hostPortNames(task).length > 0;
}

/**
 * Lists the tasks with which a slot goes on: the wanted ones, or the one that was stopped for work
 * on its volume and has no successor yet. `tasks`: all tasks of the slot, oldest first.
 */
export function listOngoingTasks(tasks: readonly Task[], service: Service): readonly Task[] {
  const wanted = tasks.filter(isWanted);
  const last = tasks.at(-1);
  if (wanted.length > 0 || last?.leave?.reason !== 'volume' || service.spec.Mode.Replicated === undefined)
    return wanted;
  return isInSlot(last) && !startsAfresh(last, service.startVersion) ? [last] : [];
}

/**
 * Returns the room that an ongoing task has or keeps, or undefined if the task has no room to pass
 * on.
 */
export function getRoom(task: Task): KeptRoom | undefined {
  if (task.status.state < TaskState.assigned) return task.keptRoom;
  const { id, nodeId, spec, endpoint, leave } = task;
  if (nodeId === '' || !needsRoom(task) || leave?.reason === 'drain' || leave?.reason === 'eviction') return undefined;
  const goesOn = isOnNode(task) || (endedByItself(task) ? shouldRestart(task) : mayMove(task));
  if (!goesOn) return undefined;
  return { nodeId, taskId: id, endpoint, ...defined({ reservations: spec.Resources?.Reservations }) };
}

/**
 * Returns the room that `next` takes over from `last`. A slot that keeps crashing must not keep
 * working tasks out for ever, so it queues behind them, unless it has no other node.
 */
export function inheritRoom(view: ClusterView, last: Task, next: Omit<Task, 'meta'>): KeptRoom | undefined {
  const room = getRoom(last);
  if (room === undefined || !endedByItself(last)) return room;
  const task = { ...next, meta: last.meta };
  if (!keepsCrashing(task, next.status.timestamp) || isExcused(view, last)) return room;
  return findBond(view, task)?.nodeId === room.nodeId ? room : undefined;
}

/**
 * Whether the task's crash is excused because a dependency was down. A dependant keeps its room in
 * order to come back with its dependency, unless the dependency may need this very room.
 */
function isExcused(view: ClusterView, { failedWithout, serviceId, nodeId }: Task): boolean {
  const service = view.get('service', serviceId);
  if (failedWithout !== 'dependency' || service === undefined) return false;
  const tasks = listAbsentDependencies(view, service).flatMap(({ id }) => [...view.tasksOfService(id)]);
  return !tasks.some((task) => {
    const wait = waitOf(task);
    return wait !== undefined && needsRoom(task) && (wait.code === 'node' || wait.nodeId === nodeId);
  });
}
