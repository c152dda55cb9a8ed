import { expect, test } from 'vitest';
import { Visits } from './visits.ts';

test('a client over its rate waits for the next minute', () => {
  const visits = new Visits();
  expect([0, 1_000, 45_500, 60_000].map((now) => visits.admit(now, 2, false))).toEqual([0, 0, 15, 0]);
});

test.each([
  ['ten wrong passwords', (at: number) => `Basic wrong${at}`, 60],
  ['one wrong password ten times', () => 'Basic wrong', 0],
  ['ten wrong passwords after a right one', (at: number) => (at === 0 ? 'Basic b' : `Basic wrong${at}`), 0],
])('after %s, a login waits as on a real proxy', (_, makeHeader, seconds) => {
  const visits = new Visits();
  for (let at = 0; at <= 10; at++) visits.logIn('a,b', makeHeader(at));
  expect([visits.admit(0, undefined, true), visits.admit(60_000, undefined, true)]).toEqual([seconds, 0]);
});
