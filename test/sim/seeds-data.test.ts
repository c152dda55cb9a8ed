/** The seeds are fixed, so that a failure is about the change. `npm run sim -- --data --seeds A..B` tries new ones. */
import { expect, test } from 'vitest';
import { makeSmallWorld, playAlone } from './operator/data/alone.ts';
import { play } from './seeds.ts';

const aloneSeeds = [3, 8, 9, 17, 4383, 10_000_148];
const faultySeeds = [300, 301];

test.each(aloneSeeds)("no change of a service's mounts loses its files (seed %i)", async (seed) => {
  const world = makeSmallWorld(seed);
  await playAlone(world, seed);
  expect(world.tokens.handovers).toBeGreaterThan(0);
});

test.each(faultySeeds)('nor does it among all faults (seed %i)', async (seed) => {
  expect((await play(seed)).failure).toBeUndefined();
});

test('a seed repeats exactly, although it runs the real command line', async () => {
  const worlds = [makeSmallWorld(2), makeSmallWorld(2)];
  for (const world of worlds) await playAlone(world, 2);
  expect(worlds[1].digest()).toBe(worlds[0].digest());
});
