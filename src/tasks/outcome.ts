/**
 * Decides whether a slot or service will get another task. The orchestrator, forecasts, the list of
 * problems and, through the API, every command that waits all use this one answer. Pure.
 */

import type { Service, Task } from '../model/objects.ts';
import { hasSchedule } from '../model/services/job.ts';
import type { ServiceOutcome } from '../model/services/service.ts';
import { isStopped } from '../model/services/stopped.ts';
import type { ServiceSpec } from '../model/spec.ts';
import { TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { isOneShot, serviceProgress } from './progress.ts';
import { mayMove, restartPolicyOf, shouldRestart } from './restarts.ts';
import { isJob, slotsOf } from './slot.ts';
import { endedByItself, isLive, isWanted } from './task.ts';
import { isUpToDate } from './up-to-date.ts';

/**
 * Returns whether a slot is still open, has succeeded or has failed. `tasks` are the slot's tasks,
 * oldest first. `startVersion` is the service's.
 */
export function slotOutcome(tasks: readonly Task[], startVersion?: number): ServiceOutcome {
  const last = tasks.at(-1);
  // The slot is new, or has a task that may still run.
  if (last === undefined || tasks.some((task) => isWanted(task) && !endedByItself(task))) return 'open';
  // The user has asked for another attempt.
  if (startsAfresh(last, startVersion)) return 'open';
  // The last task lost its node. A global task returns with that node whatever the restart policy.
  if (!endedByItself(last)) return mayMove(last) || last.pinned === true ? 'open' : 'failed';
  if (shouldRestart(last)) return 'open';
  // A task that was meant to keep running has used up its attempts, whatever its exit code.
  const isMeantToEnd = last.jobIteration !== undefined || restartPolicyOf(last).condition !== 'any';
  return isCompleted(last) && isMeantToEnd ? 'succeeded' : 'failed';
}

/**
 * Whether a `service start` since the slot's last task gives the slot a new task. A start overrules
 * the restart policy, but repeats no work that has come to its end.
 */
export function startsAfresh(last: Task, startVersion = 0): boolean {
  if (last.specVersion >= startVersion) return false;
  if (last.jobIteration !== undefined) return !endedByItself(last);
  return !isCompleted(last) || shouldRestart(last);
}

/**
 * Returns the outcome of the service's current spec. A service whose tasks keep running is `open`.
 */
export function serviceOutcome(view: ClusterView, service: Service): ServiceOutcome {
  if (isStopped(service) || hasSchedule(service.spec.Labels)) return 'open';
  if (isJob(service) || isOneShot(service.spec)) return completionOf(view, service);
  return givenUpTasks(view, service).length > 0 ? 'failed' : 'open';
}

/** How far the current spec of a service has come towards a completed task in every slot. */
export function completionOf(view: ClusterView, service: Service): ServiceOutcome {
  const slots = countedSlots(view, service);
  // A service that always restarts has succeeded once a task has.
  const completed = slots.filter(({ current }) => current.some(isCompleted)).length;
  const { total } = serviceProgress(service.spec, { running: 0, desired: slots.length, completed: 0 });
  if (completed >= Math.max(1, total)) return 'succeeded';
  return givenUpTasks(view, service).length > 0 ? 'failed' : 'open';
}

/**
 * Lists the last task of each slot that has not succeeded, and gets no further task of the current
 * spec.
 */
export function givenUpTasks(view: ClusterView, service: Service): readonly Task[] {
  if (!hasRestartLimit(service.spec)) return [];
  return countedSlots(view, service).flatMap(({ current, earlier }) => {
    // A resumed update is about to try again beside the old task.
    if (service.updateStatus === undefined && earlier.some(isLive)) return [];
    return slotOutcome(current, service.startVersion) === 'failed' ? current.slice(-1) : [];
  });
}

export function hasRestartLimit({ TaskTemplate: { RestartPolicy: policy } }: ServiceSpec): boolean {
  return policy?.Condition === 'none' || (policy?.MaxAttempts ?? 0) > 0;
}

interface SlotHistory {
  /** The slot's tasks since its last task of another spec. */
  readonly current: readonly Task[];
  readonly earlier: readonly Task[];
}

function countedSlots(view: ClusterView, service: Service): readonly SlotHistory[] {
  return slotsOf(view.tasksOfService(service.id), (id) => view.get('node', id)).flatMap(({ tasks }) => {
    const start = tasks.findLastIndex((task) => !isUpToDate(task, service, view)) + 1;
    const current = tasks.slice(start);
    const last = current.find(isCompleted) ?? tasks.at(-1);
    // A global service leaves out the nodes that it was taken off.
    if (last?.pinned === true && !isWanted(last) && !endedByItself(last)) return [];
    return { current, earlier: tasks.slice(0, start) };
  });
}

function isCompleted({ status }: Task): boolean {
  return status.state === TaskState.complete;
}
