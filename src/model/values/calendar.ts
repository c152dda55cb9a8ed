/** Time zones, and the form of a schedule. `cron.ts` reads its fields. */

import { BoundedCache } from '../../lib/bounded-cache.ts';
import { invalid } from '../../lib/errors.ts';
import { quote } from '../../lib/text.ts';

/** No field has a colon: croner would take the text for a single date. */
const cronForm = /^(@(hourly|daily|midnight|weekly|monthly|yearly|annually)|[^\s:]{1,200}([ \t]+[^\s:]{1,200}){4})$/i;

/** Checks the form of a schedule, and returns its trimmed text. Errors: `invalid`. */
export function cronText(text: string): string {
  if (cronForm.test(text.trim())) return text.trim();
  throw invalid(
    `invalid schedule ${quote(text)}: use five fields (minute hour day month weekday), or @hourly, @daily, @weekly, @monthly or @yearly`,
  );
}

/** Checks that the text names a time zone of the IANA database. Errors: `invalid`. */
export function timeZone(text: string, labelName: string): string {
  try {
    clockOf(text);
    return text;
  } catch {
    throw invalid(`label ${labelName}: unknown time zone ${quote(text)}: use a name such as Europe/Berlin`);
  }
}

/** How far the clocks of the zone are ahead of UTC at this time, in ms. */
export function offsetAt(time: number, zone: string): number {
  const [, sign, hours = 0, minutes = 0] = /GMT(.)(\d\d):(\d\d)/.exec(clockOf(zone).format(time)) ?? [];
  return (sign === '+' ? 1 : -1) * (Number(hours) * 60 + Number(minutes)) * 60_000;
}

/**
 * Caches the formatter of each zone, because making a formatter is slow. Temporal needs no cache,
 * but refuses names such as `PST`, which a stored schedule may have.
 */
const clocks = new BoundedCache<string, Intl.DateTimeFormat>(64);

function clockOf(zone: string): Intl.DateTimeFormat {
  const clock = clocks.get(zone) ?? new Intl.DateTimeFormat('en', { timeZone: zone, timeZoneName: 'longOffset' });
  clocks.set(zone, clock);
  return clock;
}
