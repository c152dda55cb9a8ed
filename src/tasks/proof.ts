/**
 * Whether a task has shown that its release works: it runs, and has accepted connections on the
 * routed ports on which its slot did before the update. Pure.
 */
import type { Service, Task } from '../model/objects.ts';
import { listRoutedPorts } from '../model/routing.ts';
import { TaskState } from '../model/task-state.ts';
import { isRollback } from '../model/update.ts';

/** Lists the ports that an update will wait for. `kept`: the slot's tasks, oldest first. */
export function listPortsToAwait(kept: readonly Task[], service: Service): readonly number[] {
  if (isRollback(service)) return [];
  const ran = kept.findLast(({ runningSince }) => runningSince !== undefined);
  // A release that has failed passes on what it owed, or the next bad one would meet no check.
  const known = kept
    .filter(({ specVersion, status }) => specVersion === ran?.specVersion || status.state === TaskState.running)
    .flatMap(({ acceptedPorts = [], awaitedPorts = [] }) => [...acceptedPorts, ...awaitedPorts]);
  return listRoutedPorts(service.spec).filter((port) => known.includes(port));
}

/**
 * Lists the ports that a running task has yet to open. Its node lists no port as closed that has
 * lost its route, or that it cannot check.
 */
export function listOwedPorts({ awaitedPorts = [], acceptingSince, status }: Task): readonly number[] {
  return acceptingSince === undefined ? awaitedPorts.filter((port) => status.routed?.closed.includes(port)) : [];
}

/** It was last seen running, and owes no port. */
export function isWorking(task: Task): boolean {
  return task.status.state === TaskState.running && listOwedPorts(task).length === 0;
}

/** When it began to work, by the leader's clock. Undefined: it never has. */
export function workedSince(task: Task): number | undefined {
  // A leader of an earlier release does not record `acceptingSince`.
  return task.acceptingSince ?? (task.awaitedPorts === undefined || isWorking(task) ? task.runningSince : undefined);
}
