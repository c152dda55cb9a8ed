import { expect, test } from 'vitest';
import { VirtualClock } from '../lib/testing/virtual-clock.ts';
import { optimiseWhenBusy, shrinkWhenIdle } from './engine-load.ts';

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

test('code is optimised eagerly while the daemon takes over a quarter of a core, but not for a burst', async () => {
  const clock = new VirtualClock();
  const calls: string[] = [];
  let cpuMs = 0;
  let collected = () => {};
  optimiseWhenBusy(clock, {
    cpuMs: () => cpuMs,
    optimiseEagerly: (isOn) => calls.push(`${clock.monotonic()} ms: ${isOn}`),
    onCollection(handle) {
      collected = handle;
      return () => {};
    },
  });
  const work = async (passedMs: number, workMs: number) => {
    await clock.advance(passedMs);
    cpuMs += workMs;
    collected();
  };
  await work(1_000, 100);
  await work(50, 50);
  await work(950, 100);
  expect(calls).toEqual(['1000 ms: false']);
  await work(500, 300);
  await work(500, 300);
  await clock.advance(10_000);
  expect(calls.slice(1)).toEqual(['2500 ms: true', '4000 ms: false']);
});
