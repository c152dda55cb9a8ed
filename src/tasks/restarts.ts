import { type EffectiveRestartPolicy, effectiveRestartPolicy } from '../model/defaults.ts';
import type { Task } from '../model/objects.ts';
import { retriesDefault } from '../model/schedules/runs.ts';
import { hasSchedule } from '../model/services/job.ts';
import { TaskState } from '../model/task-state.ts';

/**
 * Returns the task's restart policy. A scheduled job always gets a limit of attempts, because a run
 * that was retried for ever would keep all later runs from starting.
 */
export function restartPolicyOf({ spec, serviceLabels }: Pick<Task, 'spec' | 'serviceLabels'>): EffectiveRestartPolicy {
  const policy = effectiveRestartPolicy(spec.RestartPolicy);
  if (policy.maxAttempts > 0 || !hasSchedule(serviceLabels)) return policy;
  return { ...policy, maxAttempts: retriesDefault, windowMs: 0 };
}

/** This many restarts of a slot, with at most `crashGapMsMax` between them, are a crash loop. */
export const crashLoopRestarts = 3;
const crashGapMsMax = 10 * 60_000;

/** Whether the slot of this wanted task keeps failing, however long each of its tasks runs. */
export function keepsCrashing({ restarts, failures = 0, runningSince }: Task, now: number): boolean {
  // Without `failures`, the last task exited with 0, as it does in a renewal.
  if (failures === 0 || restarts.length < crashLoopRestarts) return false;
  const recent = restarts.slice(-crashLoopRestarts);
  const gapMs = Math.max(...recent.map((at, nth) => at - (recent[nth - 1] ?? at)));
  // The loop is over once a task has clearly outlived those before it.
  return gapMs <= crashGapMsMax && now - (runningSince ?? now) <= 2 * gapMs;
}

/** Whether a task that ended by itself gets a successor. The answer for a task never changes. */
export function shouldRestart(task: Task): boolean {
  const policy = restartPolicyOf(task);
  if (policy.condition === 'none') return false;
  const onlyFailures = policy.condition === 'on-failure' || task.jobIteration !== undefined;
  if (onlyFailures && task.status.state === TaskState.complete) return false;
  if (policy.maxAttempts === 0 || task.failedWithout === 'dependency' || task.status.lacksFiles) return true;
  // The leader recorded the end and the restarts, so no agent's clock matters, and no later write
  // changes the answer.
  const end = endOf(task);
  const counted =
    policy.windowMs === 0 ? task.restarts : task.restarts.filter((at) => at > end - policy.windowMs && at < end);
  return counted.length < policy.maxAttempts;
}

/** When the task terminated. Falls back to the time of its last write. */
export function endOf(task: Task): number {
  return task.endedAt ?? task.meta.updatedAt;
}

/**
 * Whether a task that lost its node (down, drained, removed) gets a successor elsewhere. That does
 * not count as a restart.
 */
export function mayMove(task: Task): boolean {
  return effectiveRestartPolicy(task.spec.RestartPolicy).condition !== 'none';
}
