import { defined } from '../lib/defined.ts';
import { invalid } from '../lib/errors.ts';
import { parseDuration } from '../model/values/duration.ts';

const forms = 'an age (42m, 3h, 1d), a date (2026-01-02, 2026-01-02T13:23:37Z) or a Unix timestamp';

/** Converts a date, a Unix timestamp or a relative duration to seconds since the epoch. */
export function secondsOf(text: string, { flag, now }: { readonly flag: string; readonly now: number }): string {
  if (/^\d+(\.\d+)?$/.test(text)) return text;
  // JavaScript reads a date as local, as Docker does, only if it has a time.
  const date = Date.parse(text.replace(/^(\d{4}-\d\d(?:-\d\d)?)(Z|[+-]\d\d:\d\d)?$/, '$1T00:00$2'));
  if (/^\d{4}-/.test(text) && !Number.isNaN(date) && isInMonth(text)) return String(Math.max(0, date) / 1000);
  try {
    // Go's durations have no days.
    const [, days = '0', rest = text] = /^(\d+)d(.*)$/.exec(text) ?? [];
    const ageMs = Number(days) * 86_400_000 + (rest === '' && text !== '' ? 0 : parseDuration(rest) / 1e6);
    return String(Math.max(1_000, now - ageMs) / 1000);
  } catch {
    throw invalid(`failed to parse value for "${flag}": ${text}: use ${forms}`);
  }
}

/** Whether the month has the date's day. JavaScript reads 31 April as 1 May. */
function isInMonth(date: string): boolean {
  const [year = 0, month = 1, day = 1] = /^\d{4}(-\d\d?){0,2}/.exec(date)?.[0].split('-').map(Number) ?? [];
  return new Date(Date.UTC(year, month - 1, day)).getUTCDate() === day;
}

interface Period {
  readonly since?: string;
  readonly until?: string;
}

/** Converts the `--since` and `--until` of a log to seconds since the epoch. */
export function readPeriod(options: Period & { readonly follow?: boolean }, now: number): Period {
  const [since, until] = (['since', 'until'] as const).map((flag) => {
    const text = options[flag];
    return text === undefined ? undefined : secondsOf(text, { flag, now });
  });
  if (until !== undefined && options.follow === true)
    throw invalid('--until cannot be used with --follow: leave one out');
  if (Number(until) <= Number(since ?? 0))
    throw invalid('--until must be later than --since, as in --since 3h --until 2h');
  return defined({ since, until });
}
