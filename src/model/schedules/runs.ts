/** What a scheduled job stores about its runs. Times are ms since the epoch. Pure. */

import { minuteText } from '../../lib/text.ts';

export const runsMax = 5;
/** Retries of a run whose restart policy sets no limit. */
export const retriesDefault = 3;

export const runOutcomes = ['succeeded', 'failed', 'replaced', 'stopped', 'skipped', 'missed'] as const;
export type RunOutcome = (typeof runOutcomes)[number];

export interface RunEnd {
  readonly outcome: Exclude<RunOutcome, Lapse['outcome']>;
  readonly exitCode?: number;
  readonly reason?: string;
}

export interface Run {
  /** The `jobIteration` of its tasks. */
  readonly iteration: number;
  /** Absent: a user started it. */
  readonly dueAt?: number;
  readonly startedAt: number;
  /** Restored or recovered state had it as going. It may be over, so it gets no new task. */
  readonly isRestored?: true;
  readonly end?: RunEnd & { readonly at: number };
}

/** Due times that got no run. */
export interface Lapse {
  readonly outcome: 'skipped' | 'missed';
  /** The last of them. */
  readonly dueAt: number;
  readonly count: number;
  readonly reason: string;
}

export interface ScheduleStatus {
  /** The next run is due after this time. It follows a clock that is set back. */
  readonly after: number;
  /** First and last of consecutive due times that ran or were skipped. No clock repeats these. */
  readonly served: readonly (readonly [number, number])[];
  /** Oldest first. Only the last one can still be going. */
  readonly runs: readonly Run[];
  /** The latest one. The next run clears it. */
  readonly lapse?: Lapse;
  /** The job is stopped. Due times count again from its start. */
  readonly suspended?: true;
  /** The cluster's, once the due times before that restore or recovery are settled. */
  readonly recoveredAt?: number;
  readonly counts: Readonly<Partial<Record<RunOutcome, number>>>;
}

export function openRun(status: ScheduleStatus | undefined): Run | undefined {
  const last = status?.runs.at(-1);
  return last?.end === undefined ? last : undefined;
}

/** Ends the run that is going, if there is one. */
export function withEnd(status: ScheduleStatus, end: RunEnd, now: number): ScheduleStatus {
  const run = openRun(status);
  if (run === undefined) return status;
  const runs = status.runs.with(-1, { ...run, end: { ...end, at: Math.max(now, run.startedAt) } });
  return { ...status, runs, counts: counted(status, end.outcome, 1) };
}

/** Replaces the run that is going, if there is one. */
export function withRun(status: ScheduleStatus, run: Run): ScheduleStatus {
  const { lapse: _, runs, ...rest } = withEnd(status, { outcome: 'replaced' }, run.startedAt);
  return { ...rest, runs: [...runs, run].slice(-runsMax) };
}

export function withLapse(status: ScheduleStatus, lapse: Lapse): ScheduleStatus {
  return { ...status, lapse, counts: counted(status, lapse.outcome, lapse.count) };
}

function counted({ counts }: ScheduleStatus, outcome: RunOutcome, more: number): ScheduleStatus['counts'] {
  return { ...counts, [outcome]: (counts[outcome] ?? 0) + more };
}

export function runText({ iteration, dueAt, end }: Run): string {
  const cause = dueAt === undefined ? 'by hand' : `due ${minuteText(dueAt)}`;
  return `run ${iteration} (${cause}) ${end?.outcome ?? 'started'}${end?.reason ? `: ${end.reason}` : ''}`;
}

export function lapseText({ outcome, dueAt, count, reason }: Lapse): string {
  return `${outcome} ${count === 1 ? 'the run' : `${count} runs, the last one`} due ${minuteText(dueAt)}: ${reason}`;
}

/** Why the job's last due time did not end in success. */
export function runProblemOf(
  status: ScheduleStatus,
): { readonly Outcome: 'failed' | 'missed' | 'skipped'; readonly Message: string } | undefined {
  const { lapse, runs } = status;
  const ended = runs.findLast(({ end }) => end?.outcome === 'failed' || end?.outcome === 'succeeded');
  if (ended?.end?.outcome === 'failed') return { Outcome: 'failed', Message: runText(ended) };
  if (lapse === undefined || (lapse.outcome === 'skipped' && openRun(status) === undefined)) return undefined;
  return { Outcome: lapse.outcome, Message: lapseText(lapse) };
}
