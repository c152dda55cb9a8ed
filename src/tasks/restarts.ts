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
