/** What a new task takes over from the one before it, whichever decision creates it. Pure. */
import { defined } from '../../../lib/defined.ts';
import type { Service, Task } from '../../../model/objects.ts';
import type { ClusterView } from '../../../model/view.ts';
import { inheritRoom, listOngoingTasks } from '../../../scheduler/index.ts';
import { getCrashes, getFailedStarts } from '../../../tasks/failed-starts.ts';
import { endedByItself, isWanted } from '../../../tasks/task.ts';
import type { Action } from './action.ts';

/**
 * Finds the task that a new one follows: the one that the same actions end, or else the newest.
 * `tasks`: all tasks of the slot before the actions, oldest first.
 */
export function findPredecessor(
  tasks: readonly Task[],
  service: Service,
  actions: readonly Action[],
): Task | undefined {
  const ongoing = listOngoingTasks(tasks, service);
  const ends = ({ id }: Task) => actions.some((one) => one.kind === 'desire' && one.taskId === id && !isWanted(one));
  return ongoing.findLast(ends) ?? ongoing.at(-1);
}

/**
 * Gives `next` what it takes over from `last`: the room that is kept for the slot, the services
 * whose return ends its back-off, and the failed starts and crashes of their spec.
 */
export function inherit(view: ClusterView, last: Task, next: Omit<Task, 'meta'>): Omit<Task, 'meta'> {
  const awaitedServiceIds = endedByItself(last) ? last.absentServiceIds : last.awaitedServiceIds;
  return {
    ...next,
    ...defined({ keptRoom: inheritRoom(view, last, next) }),
    ...(next.failures !== undefined && defined({ awaitedServiceIds })),
    ...(next.specVersion === last.specVersion &&
      defined({ failedStarts: getFailedStarts(last), crashes: getCrashes(last) })),
  };
}
