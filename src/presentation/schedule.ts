/** A scheduled job in words. Pure. */

import { minuteText } from '../lib/text.ts';
import type { ApiRun, ApiSchedule } from '../model/messages/schedule.ts';
import { formatDuration, humanDuration } from '../model/values/duration.ts';

/** Describes a job's schedule: `next in 5 hours, last succeeded`. */
export function scheduleText({ Next, Runs: [last] }: ApiSchedule, now: number): string {
  const next = Next === undefined ? 'suspended' : `next in ${humanDuration(Date.parse(Next) - now).toLowerCase()}`;
  if (last === undefined) return `${next}, no run yet`;
  return `${next}, ${last.Outcome === 'running' ? 'running now' : `last ${last.Outcome}`}`;
}

export function runTexts(run: ApiRun, now: number) {
  const spanMs = (run.EndedAt === undefined ? now : Date.parse(run.EndedAt)) - Date.parse(run.StartedAt);
  return {
    due: run.DueAt === undefined ? 'by hand' : minuteText(Date.parse(run.DueAt)),
    spanMs,
    duration: formatDuration(Math.max(0, Math.round(spanMs / 1000)) * 1e9),
    outcome: run.Reason ? `${run.Outcome}: ${run.Reason}` : run.Outcome,
  };
}
