import { expect, test } from 'vitest';
import { VirtualClock } from '../lib/testing/virtual-clock.ts';
import { shrinkWhenIdle } from './idle-memory.ts';

test('memory is saved for a while after each load, and neither during it nor at rest', async () => {
  const clock = new VirtualClock();
  const calls: string[] = [];
  let busyMs = 0;
  const saveMemory = (isOn: boolean) => calls.push(`${clock.monotonic() / 1000} s: ${isOn}`);
  const stop = shrinkWhenIdle(clock, { busyMs: () => busyMs, saveMemory });
  for (const workMs of [5_000, 5_000, 50, 50, 50, 50, 5_000, 50, 5_000]) {
    busyMs += workMs;
    await clock.advance(10_000);
  }
  stop();
  await clock.advance(60_000);
  expect(calls).toEqual(['30 s: true', '50 s: false', '80 s: true', '90 s: false']);
});
