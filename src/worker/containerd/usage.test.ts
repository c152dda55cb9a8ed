import { expect, test } from 'vitest';
import { cpuOf } from './usage.ts';

const periods = 'nr_periods 40\nnr_throttled 10\n';
const throttling = { periods: 40, throttledPeriods: 10, throttledNs: 900_000 };

test.each([
  ['1', '7000\n', `${periods}throttled_time 900000\n`, throttling],
  ['2', `usage_usec 7\nuser_usec 5\nsystem_usec 2\n${periods}throttled_usec 900\nnr_bursts 0\n`, '', throttling],
  ['2 without a limit', 'usage_usec 7\nnr_periods 0\nnr_throttled 0\nthrottled_usec 0\n', '', undefined],
])('CPU time and throttling with cgroups of version %s', (_, usage, stat, expected) => {
  expect(cpuOf(usage, () => stat)).toEqual({ cpuNs: 7_000, throttling: expected });
});
