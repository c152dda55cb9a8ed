/**
 * Computes how many of a service's slots are done. Lists, waiting commands, `top` and the dashboard
 * all use this file. Pure.
 */
import { jobSizeOf, replicasOf } from '../model/defaults.ts';
import { isJobSpec } from '../model/services/job.ts';
import type { ServiceSpec } from '../model/spec.ts';
import type { TaskCounts } from './count.ts';

export interface ServiceProgress {
  /** The slots that are as they should be: running, or completed for good. */
  readonly done: number;
  readonly total: number;
}

export function serviceProgress(spec: ServiceSpec, { running, desired, completed }: TaskCounts): ServiceProgress {
  const finished = isJobSpec(spec) || isOneShot(spec) ? completed : 0;
  const done = isJobSpec(spec) ? finished : running + finished;
  if (spec.Mode.ReplicatedJob !== undefined) return { done, total: jobSizeOf(spec).totalCompletions };
  const isGlobal = (spec.Mode.Global ?? spec.Mode.GlobalJob) !== undefined;
  return { done, total: isGlobal ? desired + finished : replicasOf(spec) };
}

/** Whether the service is no job, but does not replace a task that succeeds. */
export function isOneShot(spec: ServiceSpec): boolean {
  const condition = spec.TaskTemplate.RestartPolicy?.Condition;
  return !isJobSpec(spec) && (condition === 'none' || condition === 'on-failure');
}
