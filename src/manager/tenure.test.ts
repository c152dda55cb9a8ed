import { expect, test } from 'vitest';
import { VirtualClock } from '../lib/testing/virtual-clock.ts';
import type { CommitEvent } from './store/port.ts';
import { Tenure } from './tenure.ts';

/** A jump of `skew.ms` moves the time without firing a timer, as a pause of the process does. */
function startTenure() {
  const time = new VirtualClock();
  const skew = { ms: 0 };
  const clock = { now: () => time.now() + skew.ms, timer: time.timer.bind(time) };
  const listeners = new Set<(commit: Partial<CommitEvent>) => void>();
  const subscribe = (listener) => (listeners.add(listener), () => listeners.delete(listener));
  const tenure = new Tenure({ subscribe }, clock);
  tenure.start();
  const commit = (ageMs: number) => listeners.forEach((listener) => listener({ at: clock.now() - ageMs }));
  return { tenure, time, clock, skew, commit, startedAt: clock.now() };
}

test('idle hours, short pauses and slow commits are no break', async () => {
  const { tenure, time, skew, commit, startedAt } = startTenure();
  await time.advance(2 * 3_600_000);
  skew.ms += 9_000;
  commit(14_000);
  expect(tenure.since).toBe(startedAt);
});

test.each([0, 60_000])('a long pause is a break, read %i ms after its end', async (laterMs) => {
  const { tenure, time, clock, skew } = startTenure();
  await time.advance(4_999);
  skew.ms += 16_000;
  const resumedAt = clock.now();
  await time.advance(laterMs);
  expect(tenure.since).toBe(laterMs === 0 ? resumedAt : resumedAt + 1);
});

test('a commit that took long is a break', async () => {
  const { tenure, time, clock, commit } = startTenure();
  await time.advance(60_000);
  commit(16_000);
  expect(tenure.since).toBe(clock.now());
});
