import { expect, test } from 'vitest';
import { isAll } from '../support/tier.ts';
import { firstSeeds, play } from './seeds.ts';

const withReturnInShutdown = 10_000_207;
const seeds = [...firstSeeds(isAll ? 40 : 6, false), withReturnInShutdown];

test.each(seeds)('three managers and five agents survive every fault (seed %i)', async (seed) => {
  expect((await play(seed)).failure).toBeUndefined();
});
