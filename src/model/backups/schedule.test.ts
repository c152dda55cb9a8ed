import { expect, test } from 'vitest';
import { checkBackupSettings, computeNextBackupAt } from './schedule.ts';

const time = (text: string) => Date.parse(`2026-01-${text}Z`);
const ended = (text: string, cuts = 0) => ({ last: { endedAt: time(text), cuts } });

function next(status: object, labels = {}, now = '02T12:00') {
  const spec = { Labels: { 'tscluster.backup-to': 'offsite', ...labels } };
  return computeNextBackupAt(
    { spec, meta: { createdAt: 0 }, backups: { since: time('01T12:00'), ...status } },
    time(now),
  );
}

test.each([
  ['the first is due after the setting was made, and stays so', {}, '02T03:30'],
  ['a run that ends at its very time is not repeated', ended('02T03:30'), '03T03:30'],
  ['a run by hand does not replace the next', ended('02T01:00'), '02T03:30'],
  ['a cut run is tried again', ended('02T03:35', 1), '02T03:55'],
  ['it is tried a second time', ended('02T03:56', 2), '02T04:16'],
  ['the third failure waits for the schedule', ended('02T04:17', 3), '03T03:30'],
  ['a retry does not put off the schedule', ended('02T03:20', 1), '02T03:30'],
  ['a clock that was ahead puts off nothing', ended('30T03:31'), '02T03:30'],
])('%s', (_, status, due) => {
  expect(next(status)).toBe(time(due));
});

test('missed runs are made up for by one', () => {
  expect(next({}, {}, '09T12:00')).toBe(time('02T03:30'));
  expect(next(ended('09T12:05'), {}, '09T12:06')).toBe(time('10T03:30'));
});

test('none is due without a repository, in a restored cluster, or by a schedule that is none', () => {
  const dues = [
    next({}, { 'tscluster.backup-to': '' }),
    next({ isHeld: true, ...ended('02T03:35', 1) }),
    next({}, { 'tscluster.backup-schedule': 'nightly' }),
  ];
  expect(dues.filter(Number.isFinite)).toEqual([]);
});

test.each([
  ['schedule', '3:30', 'use five fields'],
  ['schedule', '61 * * * *', 'invalid value for minute'],
  ['schedule', '0 0 30 2 *', 'never comes'],
  ['pause', '0s', '--backup-pause "0s"'],
  ['pause', 'long', 'long'],
])('the %s %j is refused', (name, value, why) => {
  expect(() => checkBackupSettings({ [`tscluster.backup-${name}`]: value })).toThrow(why);
});
