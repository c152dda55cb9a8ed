import { expect, test } from 'vitest';
import { sleep } from '../../../lib/clock.ts';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { keptLabel } from '../../../model/volumes/kept.ts';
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

test('a restored task waits for the later one that has inherited its anonymous volume', async () => {
  const mount = { Type: 'volume', Source: 'first-0', Target: '/d', VolumeOptions: { Labels: { [keptLabel]: 'spec' } } };
  const departing = [{ id: 'later', spec: { ContainerSpec: { Mounts: [mount] } } }];
  const gate = new ClaimGate({ volumes: undefined, reports: undefined, departing: () => departing });
  const events: string[] = [];
  const start = (id: string) =>
    gate.pass(id, 'start', new AbortController().signal, (why) => events.push(why)).then(() => events.push(id));
  const started = start('first');
  await start('other');
  expect(events).toEqual(['waiting for task later, which has its volume, to stop', 'other']);
  departing.pop();
  gate.taskEnded();
  await started;
  expect(events.at(-1)).toBe('first');
});
