/** A scheduled job in words. Pure. */
import type { ApiSchedule } from '../model/messages/schedule.ts';
import { humanDuration } from '../model/values/duration.ts';

/** `next in 5 hours, last succeeded`. */
export function scheduleText({ Next, Runs: [last] }: ApiSchedule, now: number): string {
  const next = Next === undefined ? 'suspended' : `next in ${humanDuration(Date.parse(Next) - now).toLowerCase()}`;
  if (last === undefined) return `${next}, no run yet`;
  return `${next}, ${last.Outcome === 'running' ? 'running now' : `last ${last.Outcome}`}`;
}
