import { describe, expect, test } from 'vitest';
import { failures, seedGroups } from './seeds.ts';

// Two files, so that both cores of a small machine have something to do.
describe('three managers and five agents survive every fault (odd seeds)', () => {
  test.each(seedGroups(21, 300, 2))('seeds $name', async ({ seeds }) => {
    expect(await failures(seeds)).toEqual([]);
  });
});
