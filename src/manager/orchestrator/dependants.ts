/**
 * Ends the back-off of tasks whose slots failed while a dependency was absent, once that dependency
 * serves again. The delay of the restart policy stays.
 */
import type { Task } from '../../model/objects.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ChangeEvent } from '../../model/view.ts';
import { isDependencyBack, listAbsentDependencies } from '../../releases/absent-dependency.ts';
import { restartPolicyOf } from '../../tasks/restarts.ts';
import { isServing } from '../../tasks/serving.ts';
import { CommitLoop, type Step } from '../store/commit-loop.ts';
import type { LeaderLoop, Transaction } from '../store/port.ts';
import type { OrchestratorOptions } from './options.ts';

/**
 * Creates the loop that ends the back-off of dependants. The loop does nothing while no such task
 * backs off.
 */
export function createDependantsLoop(options: OrchestratorOptions): LeaderLoop {
  const { store } = options;
  /** Ids of the tasks that back off, by service. */
  const waiting = new Map<string, Set<string>>();

  function track({ id, serviceId }: Task, isWaiting: boolean): void {
    const ids = waiting.get(serviceId);
    if (isWaiting) waiting.set(serviceId, (ids ?? new Set<string>()).add(id));
    else if (ids?.delete(id) === true && ids.size === 0) waiting.delete(serviceId);
  }

  function* checkWaiting(): Generator<Step<string>, void> {
    for (const [serviceId, ids] of waiting) {
      const service = store.view.get('service', serviceId);
      const absentIds = service && listAbsentDependencies(store.view, service).map(({ id }) => id);
      const tasks = [...ids].flatMap((id) => store.view.get('task', id) ?? []);
      loop.spend(tasks.length);
      yield tasks.filter((task) => isDependencyBack(task, absentIds)).map(({ id }) => id);
    }
  }

  const loop: CommitLoop = new CommitLoop({
    ...options,
    name: 'dependants',
    doing: 'ending the back-off of dependants',
    record: (events) => {
      for (const { table, before, after } of events) {
        if (table !== 'task') continue;
        if (after?.awaitedServiceIds !== undefined) track(after, backsOff(after));
        else if (before?.awaitedServiceIds !== undefined) track(before, false);
      }
      return waiting.size > 0 && events.some(mayEndWait);
    },
    *markAll() {
      for (const { id, awaitedServiceIds } of [...store.view.list('task')]) {
        const task = awaitedServiceIds && store.view.get('task', id);
        if (task !== undefined) track(task, backsOff(task));
        yield;
      }
    },
    run: () => loop.work(checkWaiting(), { write: endBackOff, again: () => loop.trigger() }),
  });
  return loop;
}

function mayEndWait({ table, after }: ChangeEvent): boolean {
  if (table !== 'task') return table === 'node' || table === 'service';
  return after !== undefined && (backsOff(after) || isServing(after) || after.status.state === TaskState.complete);
}

function backsOff(task: Task): boolean {
  return (
    task.awaitedServiceIds !== undefined &&
    task.desired === TaskState.ready &&
    (task.notBefore ?? 0) > getDelayEnd(task)
  );
}

function getDelayEnd(task: Task): number {
  return task.meta.createdAt + restartPolicyOf(task).delayMs;
}

/**
 * Cuts the task's wait down to the delay of its restart policy. The wait never ends in the past,
 * because deadlines count from its end.
 */
function endBackOff(tx: Transaction, id: string): void {
  const task = tx.get('task', id);
  if (task === undefined || !backsOff(task)) return;
  const notBefore = Math.max(tx.now, getDelayEnd(task));
  if (notBefore < (task.notBefore ?? 0)) tx.update('task', { ...task, notBefore });
}
