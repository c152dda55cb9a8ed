import { expect, test } from 'vitest';
import { sleep } from '../../lib/clock.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { MemoryVolumes } from '../executor/memory-volumes.ts';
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
      yield { kind: 'proceed', volume: { name: 'data', labels: {}, options: {} } };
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
