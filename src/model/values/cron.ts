/** Cron expressions. Only this file imports croner, so only code that needs due times loads it. */
import { Cron } from 'croner';
import { invalid, messageOf } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';
import { offsetAt } from './calendar.ts';

/** The first due time after a time, both in ms since the epoch. Infinite: there is none. */
export type DueAfter = (time: number) => number;

const dayMs = 24 * 3_600_000;
/** No zone sets its clocks back by more. */
const shiftMaxMs = 2 * 3_600_000;

/**
 * Parses a cron expression for a time zone. Errors: `invalid`, also for a date that never comes.
 */
export function parseCron(text: string, zone: string): DueAfter {
  const wrong = (why: string) => invalid(`invalid schedule ${quote(text)}: ${why}`);
  try {
    const cron = new Cron(text, { mode: '5-part', utcOffset: 0 });
    const inUtc = (time: number) => cron.nextRun(new Date(time))?.getTime() ?? Number.POSITIVE_INFINITY;
    const isEveryHour = /^(@hourly|\S+\s+\*(\/1)?\s)/i.test(text);
    if (Number.isFinite(inUtc(Date.UTC(2000, 0)))) return zone === 'UTC' ? inUtc : inZone(inUtc, zone, isEveryHour);
  } catch (error) {
    throw wrong(messageOf(error).replace(/^Cron\w+: (.)/, (_, first: string) => first.toLowerCase()));
  }
  throw wrong('that date never comes');
}

/**
 * Converts due times from UTC to a time zone. croner's own zones lose `15,45 2 * * *` in the night
 * that skips that hour, and run it twice in the night that repeats it. So croner only finds the
 * time that the zone's clocks show, as if that were UTC.
 */
function inZone(shownAfter: DueAfter, zone: string, isEveryHour: boolean): DueAfter {
  const timesOf = (shown: number): readonly number[] => {
    const times = [-dayMs, dayMs]
      .map((apart) => shown - offsetAt(shown + apart, zone))
      .filter((time) => time + offsetAt(time, zone) === shown);
    if (isEveryHour) return times;
    return times.length === 0 ? timesOf(shown + 60_000) : times.slice(0, 1);
  };
  return (after) => {
    let due = Number.POSITIVE_INFINITY;
    const from = after + Math.min(offsetAt(after, zone), offsetAt(after + shiftMaxMs, zone));
    for (let shown = shownAfter(from); Number.isFinite(shown); shown = shownAfter(shown)) {
      const times = timesOf(shown);
      due = Math.min(due, ...times.filter((time) => time > after));
      if ((times[0] ?? after) > after) break;
    }
    return due;
  };
}
