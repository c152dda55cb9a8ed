/**
 * Finds servers that keep ending with 0. A supervisor or entry script ends with 0 when its server
 * dies, and so does a server that renews itself. Only how often that happens tells them apart.
 * Pure.
 */

import type { Task } from '../model/objects.ts';
import { TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { findClosedCause } from '../tasks/closed-port.ts';
import { crashLoopRestarts, endOf } from '../tasks/restarts.ts';
import { slotOf, tasksInSlot } from '../tasks/slot.ts';
import { endedByItself } from '../tasks/task.ts';

/** A server that ends less often than this renews itself. */
const renewalMs = 5 * 60_000;

/** Whether the slot of this wanted task keeps ending with 0. `tasks` are those of the slot. */
export function endsTooOften({ restarts }: Task, tasks: readonly Task[], now: number): boolean {
  if (restarts.length < crashLoopRestarts || findCleanExit(tasks) === undefined) return false;
  const recent = restarts.slice(-crashLoopRestarts);
  const gapMs = Math.max(...recent.map((at, nth) => at - (recent[nth - 1] ?? at)));
  // The problem is over once the next exit is clearly overdue.
  return gapMs < renewalMs && now - Math.max(...recent) <= 2 * gapMs;
}

/**
 * Whether the task before this one has lately ended with 0, without ever opening the port. The
 * cause of the closed port is then in that task's output, and advice on ports would mislead.
 */
export function hasEndedBeforeOpening(task: Task, tasks: readonly Task[], port: number, now: number): boolean {
  const ended = findCleanExit(tasks);
  if (ended?.specVersion !== task.specVersion || ended.acceptedPorts?.includes(port) === true) return false;
  return now - endOf(ended) < renewalMs;
}

/** Says why these running tasks refuse a port. An earlier exit comes before advice on ports. */
export function explainClosedPort(
  view: ClusterView,
  port: number,
  running: readonly Task[],
  now: number,
): string | undefined {
  const hasEnded = (task: Task) =>
    task.acceptedPorts?.includes(port) !== true &&
    hasEndedBeforeOpening(task, tasksInSlot(view, task.serviceId, slotOf(task)), port, now);
  return running.length > 0 && running.every(hasEnded)
    ? 'the command ends with 0 before it listens: read its log'
    : findClosedCause(port, running);
}

function findCleanExit(tasks: readonly Task[]): Task | undefined {
  const ended = tasks.findLast(endedByItself);
  return ended?.status.state === TaskState.complete ? ended : undefined;
}
