import { expect, test } from 'vitest';
import { sleep } from '../../lib/clock.ts';
import { silentLog } from '../../lib/log.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { Fitness } from './fitness.ts';

async function watch() {
  const clock = new VirtualClock();
  const disk = { path: '/d', hasImages: true, totalBytes: 10e9, freeBytes: 5e9, neededBytes: 500e6, freeInodes: 1e5 };
  const host = { runtime: async () => {}, disk: async () => {}, pulled: (_hadRoom: boolean) => {} };
  const probes = {
    askRuntime: () => host.runtime(),
    touchDisk: () => host.disk(),
    measureDisks: async () => [{ ...disk }],
    onPull: (handle) => (host.pulled = handle),
  };
  const fitness = new Fitness({ probes, clock, log: silentLog });
  const reports: string[] = [];
  fitness.onProblems(() => reports.push(fitness.problems()[0]?.lacks ?? 'nothing'));
  fitness.start();
  await clock.advance(9_999);
  return { clock, disk, host, fitness, reports };
}

test.each([
  [{ freeBytes: 499e6 }, 'less than 500 MB are free on the disk of /d'],
  [{ freeInodes: 12 }, 'too many files are on the disk of /d'],
])('a disk with %o is reported once, until it has room', async (shortage, text) => {
  const { clock, disk, fitness, reports } = await watch();
  const before = { ...disk };
  Object.assign(disk, shortage);
  await clock.advance(10_000);
  expect(fitness.problems()).toMatchObject([{ kind: 'unfit', message: expect.stringContaining(text) }]);
  disk.freeBytes -= 100e6;
  await clock.advance(60_000);
  Object.assign(disk, before);
  await clock.advance(10_000);
  expect(reports).toEqual(['room', 'nothing']);
});

test.each(['a pull succeeds', 'it has room'])('a nearly full disk counts from a refused pull until %s', async (end) => {
  const { clock, disk, host, reports } = await watch();
  disk.freeBytes = 600e6;
  await clock.advance(15_000);
  expect(reports).toEqual([]);
  host.pulled(false);
  await clock.advance(1);
  expect(reports).toEqual(['room']);
  await clock.advance(600_000);
  expect(reports).toEqual(['room']);
  if (end === 'a pull succeeds') host.pulled(true);
  else disk.freeBytes = 1.1e9;
  await clock.advance(10_000);
  disk.freeBytes = 600e6;
  await clock.advance(10_000);
  expect(reports).toEqual(['room', 'nothing']);
});

test('an image that is too large for a half-empty disk says nothing about the node', async () => {
  const { clock, host, reports } = await watch();
  host.pulled(false);
  await clock.advance(60_000);
  expect(reports).toEqual([]);
});

for (const [part, limitMs] of Object.entries({ runtime: 30_000, disk: 60_000 })) {
  test(`a ${part} that fails is reported only after ${limitMs} ms, and until it works`, async () => {
    const { clock, host, reports } = await watch();
    for (const downMs of [limitMs, limitMs, limitMs + 20_000]) {
      expect(reports).toEqual([]);
      host[part] = () => Promise.reject(new Error('down'));
      await clock.advance(downMs);
      host[part] = async () => {};
      await clock.advance(10_000);
    }
    expect(reports).toEqual([part, 'nothing']);
  });

  test(`a ${part} that hangs is asked once, and reported until it answers`, async () => {
    const { clock, host, reports } = await watch();
    let calls = 0;
    host[part] = () => sleep(clock, calls++ === 0 ? 200_000 : 0);
    await clock.advance(limitMs + 20_000);
    expect([calls, reports]).toEqual([1, [part]]);
    await clock.advance(200_000);
    expect(reports).toEqual([part, 'nothing']);
  });
}

test('a host on which every answer is slow is not reported', async () => {
  const { clock, host, reports } = await watch();
  host.runtime = () => sleep(clock, 28_000);
  host.disk = () => sleep(clock, 55_000);
  await clock.advance(1_000_000);
  expect(reports).toEqual([]);
});
