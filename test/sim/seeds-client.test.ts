import { expect, test } from 'vitest';
import { isAll } from '../support/tier.ts';
import { firstSeeds, play } from './seeds.ts';

const seeds = firstSeeds(isAll ? 40 : 15, false);

test.each(seeds)('three managers and five agents survive every fault (seed %i)', async (seed) => {
  expect((await play(seed)).failure).toBeUndefined();
});
