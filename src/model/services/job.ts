import type { JobStatus, Service } from '../objects.ts';
import { openRun, type ScheduleStatus } from '../schedules/runs.ts';
import type { Labels, ServiceSpec } from '../spec.ts';
import { ownLabels } from './labels.ts';

export function isJobSpec({ Mode }: ServiceSpec): boolean {
  return Mode.ReplicatedJob !== undefined || Mode.GlobalJob !== undefined;
}

/**
 * Returns a job's status after its spec is set. Without a schedule, every change of the spec starts
 * a new execution.
 */
export function jobStatusAfter(
  service: Service | undefined,
  spec: ServiceSpec,
  now: number,
): Pick<Service, 'jobStatus'> {
  if (!isJobSpec(spec)) return {};
  const iteration = service?.jobStatus === undefined ? 0 : service.jobStatus.iteration + 1;
  const next = { iteration, lastExecution: now };
  if (!hasSchedule(spec.Labels)) return { jobStatus: next };
  const fromNow = { after: now, served: [] };
  if (service?.jobStatus?.schedule === undefined)
    return { jobStatus: { ...next, schedule: { ...fromNow, runs: [], counts: {} } } };
  const isSame = [ownLabels.schedule, ownLabels.scheduleZone].every(
    ({ name }) => spec.Labels[name] === service.spec.Labels[name],
  );
  return {
    jobStatus: { ...service.jobStatus, schedule: { ...service.jobStatus.schedule, ...(isSame ? {} : fromNow) } },
  };
}

export function hasSchedule(labels: Labels | undefined): boolean {
  return ownLabels.schedule.read(labels) !== '';
}

/**
 * Returns the job's status with this schedule. The newest run becomes the job's current execution.
 */
export function jobStatusWith(status: JobStatus, schedule: ScheduleStatus): JobStatus {
  const run = schedule.runs.at(-1);
  return { ...status, ...(run && { iteration: run.iteration, lastExecution: run.startedAt }), schedule };
}

/** Whether the service is a scheduled job with no run going, which therefore needs no task now. */
export function isBetweenRuns({ jobStatus }: Service): boolean {
  return jobStatus?.schedule !== undefined && openRun(jobStatus.schedule) === undefined;
}
