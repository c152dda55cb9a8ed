import { expect, test } from 'vitest';
import { VirtualClock } from '../lib/testing/virtual-clock.ts';
import { type Engine, followLoad } from './engine-load.ts';

const idleEngine: Engine = { busyMs: () => 0, saveMemory() {}, optimiseEagerly() {} };

test('memory is saved for a while after each load, and neither during it nor at rest', async () => {
  const clock = new VirtualClock();
  const calls: string[] = [];
  let busyMs = 0;
  const saveMemory = (isOn: boolean) => calls.push(`${clock.monotonic() / 1000} s: ${isOn}`);
  const { stop } = followLoad(clock, { ...idleEngine, busyMs: () => busyMs, saveMemory });
  for (const workMs of [5_000, 5_000, 50, 50, 50, 50, 5_000, 50, 5_000]) {
    busyMs += workMs;
    await clock.advance(10_000);
  }
  stop();
  await clock.advance(60_000);
  expect(calls).toEqual(['30 s: true', '50 s: false', '80 s: true', '90 s: false']);
});

test('a stream of writes ends the saving of memory at once, and saving resumes after it', async () => {
  const clock = new VirtualClock();
  let isSaving = false;
  const { onCommit } = followLoad(clock, { ...idleEngine, saveMemory: (isOn) => (isSaving = isOn) });
  await clock.advance(21_000);
  for (let at = 0; at < 29; at++) onCommit();
  expect(isSaving).toBe(true);
  onCommit();
  expect(isSaving).toBe(false);
  await clock.advance(10_000);
  expect(isSaving).toBe(true);
});

test('code is optimised eagerly under a stream of writes, and neither for a few nor afterwards', async () => {
  const clock = new VirtualClock();
  let isEager: boolean | undefined;
  const { onCommit } = followLoad(clock, { ...idleEngine, optimiseEagerly: (isOn) => (isEager = isOn) });
  const write = async (count: number, pauseMs: number) => {
    const seen = new Set<unknown>();
    for (let at = 0; at < count; at++) {
      onCommit();
      await clock.advance(pauseMs);
      seen.add(isEager);
    }
    return [...seen];
  };
  expect(await write(100, 50)).toEqual([false]);
  expect(await write(60, 10)).toEqual([false, true]);
  expect(await write(500, 10)).toEqual([true]);
  await clock.advance(2_000);
  expect(isEager).toBe(false);
});
