/**
 * What an update or a move waits for: that its new task serves on the ports of the task before it.
 * A port that the old task refuses is not awaited, even if an earlier task had it open: no request
 * succeeds there now, so the change cannot make it worse. Pure.
 */
import type { Service, Task } from '../../model/objects.ts';
import { isRollback } from '../../model/releases/update.ts';
import { listRoutedPorts } from '../../model/routes/routing.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ClusterView } from '../../model/view.ts';
import { isServing, listOpenPorts, listRefusedPorts } from '../serving.ts';
import { isLiveOn } from '../task.ts';
import { isOutdated } from '../up-to-date.ts';
import { translatePorts } from './own-ports.ts';

/** Lists the ports that an update will wait for. `inSlot`: the slot's tasks, oldest first. */
export function listPortsToAwait(inSlot: readonly Task[], service: Service, view: ClusterView): readonly number[] {
  const ran = inSlot.findLast(({ runningSince }) => runningSince !== undefined);
  // The ports that a failed release was to open are awaited again. Otherwise a second broken
  // release would count as working.
  const known = inSlot
    .filter(({ specVersion, status }) => specVersion === ran?.specVersion || status.state === TaskState.running)
    .flatMap((task) =>
      translatePorts(task, [...(task.acceptedPorts ?? []), ...(task.awaitedPorts ?? [])], { service, view }),
    );
  const ports = listRoutedPorts(service.spec).filter((port) => known.includes(port));
  // A rollback waits only for the ports on which a task that it replaces still serves, so that
  // the return from a release that serves nothing is never delayed.
  return isRollback(service) ? ports.filter((port) => isOpenOnOutdatedTask(port, service, view)) : ports;
}

function isOpenOnOutdatedTask(port: number, service: Service, view: ClusterView): boolean {
  for (const task of view.tasksOfService(service.id)) {
    const node = view.get('node', task.nodeId);
    if (!isLiveOn(task, node) || !isOutdated(task, service, node)) continue;
    if (translatePorts(task, listOpenPorts(task), { service, view }).includes(port)) return true;
  }
  return false;
}

/** Lists the awaited ports that a running task has yet to open. */
export function listOwedPorts(task: Task): readonly number[] {
  return task.acceptingSince === undefined ? listRefusedPorts(task, task.awaitedPorts ?? []) : [];
}

/**
 * Returns when the task began to serve on the awaited ports, by the leader's clock, or undefined if
 * it never has.
 */
export function workedSince(task: Task): number | undefined {
  const { acceptingSince, awaitedPorts, runningSince } = task;
  // A stored task may lack `acceptingSince`.
  return acceptingSince ?? (awaitedPorts === undefined || isServing(task, awaitedPorts) ? runningSince : undefined);
}
