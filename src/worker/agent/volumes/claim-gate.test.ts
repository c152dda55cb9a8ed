import { expect, test } from 'vitest';
import { sleep } from '../../../lib/clock.ts';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { ClaimGate } from './claim-gate.ts';

function gateWith(stamp: (volume: string) => Promise<void>) {
  const gate = new ClaimGate({ volumes: { has: async () => true }, reports: { stamp }, departing: () => [] });
  gate.set('task', [{ volume: 'data', mustExist: true }]);
  return () => gate.pass('task', 'start', new AbortController().signal, () => {});
}

// After a recovery, only the generations on the disks tell which folder has the last writes.
test('a task starts only when a slow disk has the generation beside its files', async () => {
  const clock = new VirtualClock();
  const events: string[] = [];
  const start = gateWith((volume) => sleep(clock, 5_000).then(() => void events.push(`${volume} is stamped`)));
  await clock.settle(start().then(() => events.push('the task starts')));
  expect(events).toEqual(['data is stamped', 'the task starts']);
});

test('a task does not start if the generation cannot be written', async () => {
  await expect(gateWith(() => Promise.reject(new Error('no space left')))()).rejects.toThrow('no space left');
});
