import { type EffectiveRestartPolicy, effectiveRestartPolicy } from '../model/defaults.ts';
import { hasSchedule } from '../model/job.ts';
import type { Task } from '../model/objects.ts';
import { retriesDefault } from '../model/runs.ts';

/** A run that was retried for ever would keep all later ones from starting. */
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
  // The last task exited with 0, as a worker does that renews itself.
  if (failures === 0 || restarts.length < crashLoopRestarts) return false;
  const recent = restarts.slice(-crashLoopRestarts);
  const gapMs = Math.max(...recent.map((at, nth) => at - (recent[nth - 1] ?? at)));
  // The loop is over once a task has clearly outlived those before it.
  return gapMs <= crashGapMsMax && now - (runningSince ?? now) <= 2 * gapMs;
}
