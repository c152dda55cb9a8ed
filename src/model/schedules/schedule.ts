/** When a scheduled job is due. Pure. */
import { invalid } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';
import { jobSizeOf } from '../defaults.ts';
import type { Service } from '../objects.ts';
import { isJobSpec } from '../services/job.ts';
import { ownLabels } from '../services/labels.ts';
import { isStopped } from '../services/stopped.ts';
import type { ServiceSpec } from '../spec.ts';
import { type DueAfter, parseCron } from '../values/cron.ts';
import type { ScheduleStatus } from './runs.ts';

/**
 * Checks a service's schedule. The check is not in the rule book, because most commands load the
 * rule book and must not load the cron parser. Errors: `invalid`.
 */
export function checkSchedule(spec: ServiceSpec): void {
  const text = ownLabels.schedule.read(spec.Labels);
  if (text === '') {
    const stray = Object.keys(spec.Labels).find((name) => name.startsWith(`${ownLabels.schedule.name}.`));
    if (stray === undefined) return;
    throw invalid(`label ${stray} needs a schedule: set --schedule (x-schedule in a stack file), or remove the label`);
  }
  parseCron(text, 'UTC');
  if (!isJobSpec(spec))
    throw invalid(`schedule ${quote(text)} needs a job: create the service with the mode replicated-job or global-job`);
  if (Object.values(jobSizeOf(spec)).includes(0))
    throw invalid(`schedule ${quote(text)} needs at least one replica: "service stop" suspends a job`);
}

/**
 * Returns the function that finds the job's due times. A stored expression that this version cannot
 * read is never due.
 */
export function dueTimesOf({ Labels }: ServiceSpec): DueAfter {
  try {
    return parseCron(ownLabels.schedule.read(Labels), ownLabels.scheduleZone.read(Labels));
  } catch {
    return () => Number.POSITIVE_INFINITY;
  }
}

/** Returns the first due time after `after` that was not served yet. */
export function nextDue(dueAfter: DueAfter, { after, served }: Pick<ScheduleStatus, 'after' | 'served'>): number {
  const due = dueAfter(after);
  const span = served.find(([first, last]) => first <= due && due <= last);
  return span === undefined ? due : nextDue(dueAfter, { after: span[1], served });
}

/**
 * Returns when the job's next run is due, or undefined if the job has no schedule or is stopped.
 */
export function nextRunOf(service: Service): number | undefined {
  const status = service.jobStatus?.schedule;
  if (status === undefined || isStopped(service)) return undefined;
  const after = status.suspended ? service.meta.updatedAt : status.after;
  const due = nextDue(dueTimesOf(service.spec), { ...status, after });
  return Number.isFinite(due) ? due : undefined;
}
