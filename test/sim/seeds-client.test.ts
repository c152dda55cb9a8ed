import { expect, test } from 'vitest';
import { firstSeeds, play } from './seeds.ts';

test.each(firstSeeds(40, false))('three managers and five agents survive every fault (seed %i)', async (seed) => {
  expect((await play(seed)).failure).toBeUndefined();
});
