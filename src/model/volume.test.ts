import { expect, test } from 'vitest';
import { usesAfter, usesOf, type VolumeUses } from './volume.ts';

test.each([
  ['aa', 'a'],
  ['abab', 'ba'],
  ['abcdefghijkl', 'lkjihgfea'],
])('a volume that the slots %s used remembers %s', (slots, remembered) => {
  let uses: VolumeUses | undefined;
  for (const usedBy of slots) uses = usesAfter({ usedBy, usedAt: 1 }, uses);
  expect(usesOf(uses ?? expect.fail()).map(({ usedBy }) => usedBy)).toEqual(remembered.split(''));
});
