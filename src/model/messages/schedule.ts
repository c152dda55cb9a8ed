/** A scheduled job as the API shows it. */
import type { RunEnd, ScheduleStatus } from '../schedules/runs.ts';

export interface ApiSchedule {
  /** Absent while the job is stopped. */
  readonly Next?: string;
  /** Newest first. */
  readonly Runs: readonly ApiRun[];
  readonly Counts: ScheduleStatus['counts'];
  /** The last run failed, or due times have passed without a run. */
  readonly Problem?: { readonly Outcome: 'failed' | 'missed' | 'skipped'; readonly Message: string };
}

export interface ApiRun {
  /** The `JobIteration` of the run's tasks. */
  readonly Iteration: number;
  /** Absent: a user started the run. */
  readonly DueAt?: string;
  readonly StartedAt: string;
  readonly EndedAt?: string;
  readonly Outcome: RunEnd['outcome'] | 'running';
  readonly ExitCode?: number;
  readonly Reason?: string;
}
