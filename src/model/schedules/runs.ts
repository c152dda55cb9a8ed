/** What a scheduled job stores about its runs. Times are ms since the epoch. Pure. */

import { minuteText } from '../../lib/text.ts';

export const runsMax = 5;
/** Retries of a run whose restart policy sets no limit. */
export const retriesDefault = 3;

export const runOutcomes = ['succeeded', 'failed', 'replaced', 'stopped', 'skipped', 'missed'] as const;
export type RunOutcome = (typeof runOutcomes)[number];

export interface RunEnd {
  readonly outcome: Exclude<RunOutcome, MissedRuns['outcome']>;
  readonly exitCode?: number;
  readonly reason?: string;
}

export interface Run {
  /** The `jobIteration` of the run's tasks. */
  readonly iteration: number;
  /** Absent: a user started the run. */
  readonly dueAt?: number;
  readonly startedAt: number;
  /**
   * The run was still going in the state that was restored or recovered. It may be over by now, so
   * it gets no new task.
   */
  readonly isRestored?: true;
  readonly end?: RunEnd & { readonly at: number };
}

/** Due times that got no run. */
export interface MissedRuns {
  readonly outcome: 'skipped' | 'missed';
  /** The last of these due times. */
  readonly dueAt: number;
  readonly count: number;
  readonly reason: string;
}

export interface ScheduleStatus {
  /** The next run is due after this time. If the clock is set back, this time follows it. */
  readonly after: number;
  /**
   * Spans of consecutive due times that ran or were skipped, each with its first and last time.
   * These due times never run again, whatever the clock does.
   */
  readonly served: readonly (readonly [number, number])[];
  /** Oldest first. Only the last one can still be going. */
  readonly runs: readonly Run[];
  /** The latest lapse. The next run clears it. */
  readonly lapse?: MissedRuns;
  /** The job is stopped. Due times count again from when the job is started. */
  readonly suspended?: true;
  /**
   * The cluster's `recoveredAt`, copied here once the due times before that restore or recovery are
   * settled.
   */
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

/** Adds a run. A run that is still going ends as `replaced`. */
export function withRun(status: ScheduleStatus, run: Run): ScheduleStatus {
  const { lapse: _, runs, ...rest } = withEnd(status, { outcome: 'replaced' }, run.startedAt);
  return { ...rest, runs: [...runs, run].slice(-runsMax) };
}

export function withMissedRuns(status: ScheduleStatus, lapse: MissedRuns): ScheduleStatus {
  return { ...status, lapse, counts: counted(status, lapse.outcome, lapse.count) };
}

function counted({ counts }: ScheduleStatus, outcome: RunOutcome, more: number): ScheduleStatus['counts'] {
  return { ...counts, [outcome]: (counts[outcome] ?? 0) + more };
}

export function runText({ iteration, dueAt, end }: Run): string {
  const cause = dueAt === undefined ? 'by hand' : `due ${minuteText(dueAt)}`;
  return `run ${iteration} (${cause}) ${end?.outcome ?? 'started'}${end?.reason ? `: ${end.reason}` : ''}`;
}

export function missedRunsText({ outcome, dueAt, count, reason }: MissedRuns): string {
  return `${outcome} ${count === 1 ? 'the run' : `${count} runs, the last one`} due ${minuteText(dueAt)}: ${reason}`;
}

/** Returns why the job's last due time did not end in success, if it did not. */
export function runProblemOf(
  status: ScheduleStatus,
): { readonly Outcome: 'failed' | 'missed' | 'skipped'; readonly Message: string } | undefined {
  const { lapse, runs } = status;
  const ended = runs.findLast(({ end }) => end?.outcome === 'failed' || end?.outcome === 'succeeded');
  if (ended?.end?.outcome === 'failed') return { Outcome: 'failed', Message: runText(ended) };
  if (lapse === undefined || (lapse.outcome === 'skipped' && openRun(status) === undefined)) return undefined;
  return { Outcome: lapse.outcome, Message: missedRunsText(lapse) };
}
