import { setImmediate } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { silentLog } from '../../../lib/log.ts';
import { HandClock } from '../../../manager/orchestrator/testing/world.ts';
import { FullDisks } from './full-disks.ts';

test('volumes are measured only while a disk is full, and at most every 15 minutes', async () => {
  const clock = new HandClock();
  clock.defer = (run) => queueMicrotask(run);
  const source = {
    reports: [],
    changed: () => {},
    problems: () => source.reports,
    onProblems: (it) => (source.changed = it),
  };
  const volumes = [{ name: 'data', bytes: 1e9 }];
  const findLargest = vi.fn(async () => volumes);
  const disks = new FullDisks({ sources: [source], volumes: { findLargest }, clock, log: silentLog });
  const report = async (...reports: readonly object[]) => {
    source.reports = reports;
    source.changed();
    await setImmediate();
  };
  const rest = async () => {
    clock.runTimer(clock.time + 15 * 60_000);
    await setImmediate();
  };
  const disk = { path: '/var', hasImages: false };
  await report({ message: 'another fault' });
  expect(findLargest).not.toHaveBeenCalled();
  for (const message of ['91%', '92%']) {
    await report({ message, disk });
    expect(disks.problems()).toEqual([{ message, disk: { ...disk, volumes } }]);
    await report();
  }
  await report({ message: '93%', disk });
  expect(findLargest.mock.calls).toEqual([['/var']]);
  await rest();
  await report();
  await rest();
  expect([findLargest.mock.calls.length, clock.timers]).toEqual([2, 0]);
});
