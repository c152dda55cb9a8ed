/**
 * Starts and ends the runs of a scheduled job. A run is an iteration of the job, and the reconciler
 * makes its tasks. One write starts the run and marks its due time as served, so no leader repeats
 * the run. Pure.
 */

import type { JobStatus, Service } from '../../../model/objects.ts';
import {
  openRun,
  type Run,
  type ScheduleStatus,
  withEnd,
  withMissedRuns,
  withRun,
} from '../../../model/schedules/runs.ts';
import { dueTimesOf, nextDue } from '../../../model/schedules/schedule.ts';
import { jobStatusWith } from '../../../model/services/job.ts';
import { ownLabels } from '../../../model/services/labels.ts';
import { isStopped } from '../../../model/services/stopped.ts';
import type { DueAfter } from '../../../model/values/cron.ts';
import type { ClusterView } from '../../../model/view.ts';
import { endOfRun } from './outcome.ts';

/**
 * The most missed due times that are counted. Counting takes time, and a clock can be wrong by
 * decades.
 */
const missedMax = 1_000;
const spansMax = 16;

export interface ScheduleDecision {
  /** Absent: nothing changes. */
  readonly jobStatus?: JobStatus;
  readonly wakeAt: number;
}

interface Context {
  readonly service: Service;
  readonly view: ClusterView;
  readonly now: number;
  readonly dueAfter: DueAfter;
}

/**
 * Decides whether a run of a scheduled job begins or ends now, and when to look again. Undefined:
 * the service has no schedule.
 */
export function decideSchedule(service: Service, view: ClusterView, now: number): ScheduleDecision | undefined {
  const { jobStatus, spec } = service;
  if (jobStatus?.schedule === undefined) return undefined;
  const context = { service, view, now, dueAfter: dueTimesOf(spec) };
  const status = advanced(jobStatus.schedule, context);
  const limitAt = (openRun(status)?.startedAt ?? Number.POSITIVE_INFINITY) + ownLabels.runTimeout.read(spec.Labels);
  const wakeAt = status.suspended ? Number.POSITIVE_INFINITY : Math.min(limitAt, nextDue(context.dueAfter, status));
  return status === jobStatus.schedule ? { wakeAt } : { wakeAt, jobStatus: jobStatusWith(jobStatus, status) };
}

/**
 * Returns the schedule's next status. A run that is over ends in a write of its own, so that each
 * end is an event.
 */
function advanced(stored: ScheduleStatus, context: Context): ScheduleStatus {
  const { service, view, now } = context;
  const { suspended, ...resumed } = stored;
  if (isStopped(service))
    return withEnd(suspended ? stored : { ...stored, suspended: true }, { outcome: 'stopped' }, now);
  if (suspended) return { ...resumed, after: now };
  const recoveredAt = view.cluster()?.recoveredAt;
  if (recoveredAt !== undefined && recoveredAt !== stored.recoveredAt) {
    const runs = stored.runs.map((one): Run => (one.end === undefined ? { ...one, isRestored: true } : one));
    return { ...serve({ ...stored, runs }, context), recoveredAt };
  }
  const status = rewound(stored, context);
  const run = openRun(status);
  const end = run && endOfRun(run, context, nextDue(context.dueAfter, status) <= now);
  return end === undefined ? serve(status, context) : withEnd(status, end, now);
}

/**
 * Corrects the status after the clock was set back. A clock that was ahead must neither silence the
 * job nor lengthen its time limit.
 */
function rewound(status: ScheduleStatus, { service, now, dueAfter }: Context): ScheduleStatus {
  const run = openRun(status);
  if (run !== undefined && run.startedAt > now)
    return { ...status, runs: status.runs.with(-1, { ...run, startedAt: now }) };
  if (now >= status.after || nextDue(dueAfter, { ...status, after: now }) > status.after) return status;
  // The last due time may have passed while the clock was ahead.
  const first = dueAfter(Math.max(0, now - ownLabels.runDeadline.read(service.spec.Labels)));
  const mayMakeUp = first <= now && status.served.some(([from]) => from <= now);
  return { ...status, after: mayMakeUp ? lastDue(dueAfter, first, now) - 1 : now };
}

/** Serves the due times that have come. Only the latest can run, and the others count as missed. */
function serve(status: ScheduleStatus, context: Context): ScheduleStatus {
  const { now, dueAfter } = context;
  const next = (after: number) => nextDue(dueAfter, { after, served: status.served });
  const first = next(status.after);
  if (first > now) return status;
  const dueAt = lastDue(next, first, now);
  let count = 0;
  for (let due = first; due < dueAt && count < missedMax; due = next(due)) count += 1;
  const moved = { ...status, after: dueAt };
  const reason = whyTooLate(dueAt, context);
  if (reason !== undefined) return withMissedRuns(moved, { outcome: 'missed', dueAt, count: count + 1, reason });
  const served = begin({ ...moved, served: withDue(status.served, dueAt, dueAfter) }, dueAt, context);
  if (count === 0) return served;
  return withMissedRuns(served, { outcome: 'missed', dueAt: lastDue(next, first, dueAt - 1), count, reason: noLeader });
}

const noLeader = 'the cluster had no leader, or its clock jumped';

function whyTooLate(dueAt: number, { service, view, now, dueAfter }: Context): string | undefined {
  if (view.cluster()?.recoveredAt !== service.jobStatus?.schedule?.recoveredAt)
    return 'the cluster was restored, and may have lost the record of a run';
  const isLate = now - dueAt > ownLabels.runDeadline.read(service.spec.Labels) || dueAfter(dueAt) <= now;
  return isLate ? noLeader : undefined;
}

function begin(status: ScheduleStatus, dueAt: number, { service, now }: Context): ScheduleStatus {
  const going = openRun(status);
  if (going !== undefined && ownLabels.runOverlap.read(service.spec.Labels) === 'skip')
    return withMissedRuns(status, {
      outcome: 'skipped',
      dueAt,
      count: 1,
      reason: `run ${going.iteration} had not finished`,
    });
  return withRun(status, { iteration: (service.jobStatus?.iteration ?? 0) + 1, dueAt, startedAt: now });
}

/** Finds the last due time from `first` to `until`, by bisection. */
function lastDue(next: DueAfter, first: number, until: number): number {
  let [low, high] = [first, until];
  while (next(low) <= until) {
    const middle = Math.floor((low + high) / 2);
    const due = next(middle);
    if (due <= until) low = due;
    else high = middle;
  }
  return low;
}

function withDue(served: ScheduleStatus['served'], dueAt: number, dueAfter: DueAfter): ScheduleStatus['served'] {
  const before = served.findLast(([, last]) => dueAfter(last) === dueAt);
  return [...served.filter((span) => span !== before), [before?.[0] ?? dueAt, dueAt] as const].slice(-spansMax);
}
