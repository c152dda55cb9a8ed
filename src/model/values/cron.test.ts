import { expect, test } from 'vitest';
import { parseCron } from './cron.ts';

test.each([
  ['30 2 * * *', 'Europe/Berlin', ['03-27T01:30', '03-28T01:00', '03-29T00:30']],
  ['30 2 * * *', 'Europe/Berlin', ['10-30T00:30', '10-31T00:30', '11-01T01:30']],
  ['0 2,14 * * *', 'Europe/Berlin', ['03-27T13:00', '03-28T01:00', '03-28T12:00']],
  ['15,45 2 * * *', 'Europe/Berlin', ['03-27T01:45', '03-28T01:00', '03-29T00:15']],
  ['15,45 2 * * *', 'Europe/Berlin', ['10-31T00:15', '10-31T00:45', '11-01T01:15']],
  ['30 2 * * *', 'America/New_York', ['03-13T07:30', '03-14T07:00', '03-15T06:30']],
  ['30 1 * * *', 'America/New_York', ['11-06T05:30', '11-07T05:30', '11-08T06:30']],
  ['45 1 * * *', 'Australia/Lord_Howe', ['04-02T14:45', '04-03T14:45', '04-04T15:15']],
  ['@daily', 'America/Santiago', ['09-04T04:00', '09-05T04:00', '09-06T03:00']],
  ['@hourly', 'Europe/Berlin', ['10-30T23:00', '10-31T00:00', '10-31T01:00', '10-31T02:00']],
  ['30 * * * *', 'Europe/Berlin', ['10-30T23:30', '10-31T00:30', '10-31T01:30', '10-31T02:30']],
  ['30 * * * *', 'Europe/Berlin', ['03-28T00:30', '03-28T01:30', '03-28T02:30']],
  ['0 0 1 * fri', 'UTC', ['03-26T00:00', '04-01T00:00', '04-02T00:00']],
])('%s in %s is due at %j, from whenever one asks', (text, zone, dates) => {
  const dueAfter = parseCron(text, zone);
  const times = dates.map((date) => Date.parse(`2027-${date}Z`));
  for (const [at, due] of times.slice(1).entries()) {
    for (let from = times[at]; from < due; from += 601_001) expect(new Date(dueAfter(from))).toEqual(new Date(due));
    expect(dueAfter(due - 1)).toBe(due);
  }
});
