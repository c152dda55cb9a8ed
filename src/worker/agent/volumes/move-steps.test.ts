import { expect, test } from 'vitest';
import { sleep } from '../../../lib/clock.ts';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { MemoryVolumes } from '../../executor/memory-volumes.ts';
import { MoveSteps } from './move-steps.ts';

test('the files that are under way when a copy is removed do not stay behind', async () => {
  const clock = new VirtualClock();
  const volumes = new MemoryVolumes({ clock, description: {} });
  volumes.moves.transfer = () => sleep(clock, 5_000).then(() => void volumes.contents.set('data', 'a part'));
  const ending = new AbortController();
  const stream = {
    ended: ending.signal,
    close: () => ending.abort(),
    send: () => {},
    async *messages() {
      yield { kind: 'proceed', pass: { id: '1' }, volume: { name: 'data', labels: {}, options: {} } };
    },
  };
  const steps = new MoveSteps();
  const served = steps.serve(volumes, stream, { name: 'data', action: 'receive', moveId: 'm' });
  await clock.advance(1_000);
  await steps.end('data', 'another move');
  expect(stream.ended.aborted).toBe(false);
  const removed = steps.end('data', 'm').then(() => volumes.remove('data', 'm'));
  await clock.settle(Promise.all([served, removed]));
  expect(await removed).toBe(true);
  expect(volumes.contents.size).toBe(0);
});

test.each([
  ['arrives beside its own old copy', 1, ''],
  ['does not replace the old copy of an earlier volume of its name', 2, 'it has other files in a volume "data"'],
])('a volume that moves %s', async (_, createdAt, refusal) => {
  const volumes = new MemoryVolumes({ clock: new VirtualClock(), description: {} });
  const facts = { name: 'data', labels: {}, options: {} };
  await volumes.moves.create({ ...facts, createdAt: 1 }, { state: 'old', moveId: 'earlier' });
  const stream = {
    ended: new AbortController().signal,
    send: () => {},
    async *messages() {
      yield { kind: 'proceed', pass: { id: '1' }, volume: { ...facts, createdAt } };
    },
    async *chunks() {
      yield { bytes: Buffer.from('new files') };
    },
  };
  const served = new MoveSteps().serve(volumes, stream, { name: 'data', action: 'receive', moveId: 'm' });
  if (refusal === '') await served;
  else await expect(served).rejects.toThrow(refusal);
  expect((await volumes.moves.facts('data', false))?.mark?.moveId).toBe(refusal === '' ? 'm' : 'earlier');
});
