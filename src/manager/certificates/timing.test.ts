import { expect, test } from 'vitest';
import { dayMs, nextRetry } from './timing.ts';

const now = 100 * dayMs;
const settings = { directory: 'https://ca.test', key: 'key' };
const valid = { issued: { notAfter: now + dayMs }, origin: settings.directory };

test.each([
  ['has no certificate', 15, { failures: 0 }],
  ['has none after a day', 30, {}],
  ['has none, and finds the CA away', 30, { failure: { isPassing: true } }],
  ['has none, and is asked to wait', 120, { failure: { retryAfter: '7200' } }],
  ['has none after a week', 360, { failures: 336 }],
  ['has none, with most orders left', 30, { orderTimes: Array(74).fill(now) }],
  ['has none, with half the orders spent', 360, { orderTimes: Array(75).fill(now) }],
  ['has none, with many orders long ago', 30, { orderTimes: Array(150).fill(now - dayMs) }],
  ['has an expired one', 30, { record: { ...valid, issued: { notAfter: now } } }],
  ["has another CA's", 30, { record: { ...valid, origin: 'https://staging.test' } }],
  ['renews a valid one', 360, { record: valid }],
  ['renews a valid one, and finds the CA away', 60, { record: valid, failure: { isPassing: true } }],
])('a host that %s is tried again after %i minutes', (_what, minutes, given) => {
  const { failures = 48, record, orderTimes, failure } = given;
  const site = {
    record: { ...record, retry: { failures, settings: settings.key } },
    account: { orderTimes },
    settings,
  };
  expect(nextRetry(site, { isPassing: false, ...failure }, now).at - now).toBe(minutes * 60_000);
});
