/**
 * What an update or a move waits for: that its new task serves on the ports of the task before it.
 * These may be fewer than its slot once had open, since a port that refuses has nothing to lose.
 * Pure.
 */
import type { Service, Task } from '../../model/objects.ts';
import { isRollback } from '../../model/releases/update.ts';
import { listRoutedPorts } from '../../model/routes/routing.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ClusterView } from '../../model/view.ts';
import { isServing, listOpenPorts, listRefusedPorts } from '../serving.ts';
import { isLiveOn } from '../task.ts';
import { isOutdated } from '../up-to-date.ts';

/** Lists the ports that an update will wait for. `kept`: the slot's tasks, oldest first. */
export function listPortsToAwait(kept: readonly Task[], service: Service, view: ClusterView): readonly number[] {
  const ran = kept.findLast(({ runningSince }) => runningSince !== undefined);
  // A release that has failed passes on what it owed, or the next bad one would meet no check.
  const known = kept
    .filter(({ specVersion, status }) => specVersion === ran?.specVersion || status.state === TaskState.running)
    .flatMap(({ acceptedPorts = [], awaitedPorts = [] }) => [...acceptedPorts, ...awaitedPorts]);
  const ports = listRoutedPorts(service.spec).filter((port) => known.includes(port));
  // Nothing holds up the way back from a dead release.
  return isRollback(service) ? ports.filter((port) => isOpenOnOutdatedTask(port, service, view)) : ports;
}

function isOpenOnOutdatedTask(port: number, service: Service, view: ClusterView): boolean {
  for (const task of view.tasksOfService(service.id)) {
    const node = view.get('node', task.nodeId);
    if (isLiveOn(task, node) && listOpenPorts(task).includes(port) && isOutdated(task, service, node)) return true;
  }
  return false;
}

/** Lists the awaited ports that a running task has yet to open. */
export function listOwedPorts(task: Task): readonly number[] {
  return task.acceptingSince === undefined ? listRefusedPorts(task, task.awaitedPorts ?? []) : [];
}

/** When it began to serve on the awaited ports, by the leader's clock. Undefined: it never has. */
export function workedSince(task: Task): number | undefined {
  const { acceptingSince, awaitedPorts, runningSince } = task;
  // An older leader does not record `acceptingSince`.
  return acceptingSince ?? (awaitedPorts === undefined || isServing(task, awaitedPorts) ? runningSince : undefined);
}
