/**
 * The restart policy. `reconcile/succession.ts` and `reconcile/handover.ts` consult it when a task
 * terminates, and create the replacement. The node prepares the replacement at once, and the leader
 * starts it after a delay. That is 5 s by default, and doubles from the fourth quick failure in a
 * row, up to 5 min.
 *
 * Each replacement carries the restart history, which therefore survives a leader change. Pure.
 */
import { effectiveRestartPolicy } from '../../model/defaults.ts';
import type { Task } from '../../model/objects.ts';
import { TaskState } from '../../model/task-state.ts';
import { isDependencyBack } from '../../releases/absent-dependency.ts';
import { crashLoopRestarts, endOf, restartPolicyOf } from '../../tasks/restarts.ts';
import { measureRunMs } from '../../tasks/work-duration.ts';

/** After this many quick failures in a row, each restart doubles the delay. */
const failuresBeforeBackOff = 3;
const backOffMaxMs = 5 * 60_000;
const backOffLeastMs = 1_000;
/**
 * A task that ran this long, and longer than it had waited, was healthy: the next failure counts as
 * the first.
 */
const healthyRunMs = 10_000;
const failuresMax = 30;

/**
 * Returns when the task's successor may start. A delay counts from the task's own `notBefore` at
 * the earliest.
 */
export function restartDueAt(task: Task, now: number): number {
  // Placement paces the search for a node that has the files.
  if (task.status.lacksFiles === true) return now;
  const delayMs = restartDelayMs(task, failuresAfter(task, task.specVersion));
  return delayMs === 0 ? now : Math.max(now, task.notBefore ?? 0) + delayMs;
}

/** Returns the policy's delay, doubled with every quick failure in a row after the first few. */
export function restartDelayMs(task: Task, failures: number): number {
  const { delayMs } = effectiveRestartPolicy(task.spec.RestartPolicy);
  const doublings = failures - failuresBeforeBackOff;
  if (doublings <= 0) return delayMs;
  return Math.max(delayMs, Math.min(backOffMaxMs, Math.max(delayMs, backOffLeastMs) * 2 ** doublings));
}

/**
 * Counts the consecutive quick failures, including this task's. A clean exit, a healthy run, a new
 * spec version or the return of a dependency resets the count.
 */
export function failuresAfter(task: Task, specVersion: number): number {
  if (task.status.state === TaskState.complete || task.specVersion !== specVersion) return 0;
  if (isDependencyBack(task, task.absentServiceIds)) return 1;
  const before = task.failures ?? 0;
  if (task.status.lacksFiles === true) return before;
  const ranMs = measureRunMs(task, endOf(task));
  const healthy = ranMs >= Math.max(healthyRunMs, restartDelayMs(task, before));
  return healthy ? 1 : Math.min(failuresMax, before + 1);
}

/** Returns the restart history of a successor made now. A new spec version starts afresh. */
export function restartsAfter(task: Task, specVersion: number, now: number): readonly number[] {
  const { maxAttempts } = restartPolicyOf(task);
  // Renewals are no part of a crash loop. Only a limit on attempts counts them.
  const isFirstCrash = task.renews !== undefined && task.status.state !== TaskState.complete && maxAttempts === 0;
  const past = task.specVersion === specVersion && !isFirstCrash ? task.restarts : [];
  // Under a limit, each entry uses up an attempt, so a failure for want of a dependency adds none.
  if ((maxAttempts > 0 && task.failedWithout === 'dependency') || task.status.lacksFiles) return past;
  return [...past, now].slice(-Math.max(maxAttempts, crashLoopRestarts));
}
