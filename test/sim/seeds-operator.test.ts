/** The seeds are fixed, so that a failure is about the change. `npm run sim -- --new 300` tries new ones. */
import { expect, test } from 'vitest';
import { isAll } from '../support/tier.ts';
import { pairs } from './operator/overlaps.ts';
import { firstSeeds, play, type Result } from './seeds.ts';

const withRarePairs = [46, 71, 90, 195, 820_866];
const withFolders = [231, 236];
const withOwnRollbacks = [10_000_056, 10_000_176];
const seeds = [
  ...new Set([...firstSeeds(isAll ? 15 : 3, true), ...withRarePairs, ...withFolders, ...withOwnRollbacks]),
];
const results = new Map<number, Promise<Result>>();

function resultOf(seed: number): Promise<Result> {
  const result = results.get(seed) ?? play(seed);
  results.set(seed, result);
  return result;
}

test.each(seeds)('an operator keeps all data among all faults (seed %i)', async (seed) => {
  expect((await resultOf(seed)).failure).toBeUndefined();
});

if (isAll)
  test('each listed pair of operations overlaps on one of those seeds', async () => {
    const seen = new Set<string>();
    for (const seed of seeds) for (const pair of (await resultOf(seed)).overlaps) seen.add(pair);
    expect(pairs.map((pair) => pair.join(' and ')).filter((pair) => !seen.has(pair))).toEqual([]);
  });
