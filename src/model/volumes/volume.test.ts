import { expect, test } from 'vitest';
import { addUse, listUses, type VolumeUses } from './volume.ts';

test.each([
  ['aa', 'a'],
  ['abab', 'ba'],
  ['abcdefghijkl', 'lkjihgfea'],
])('a volume that the slots %s used remembers %s', (slots, remembered) => {
  let uses: VolumeUses | undefined;
  for (const usedBy of slots) uses = addUse({ usedBy, usedAt: 1 }, uses);
  expect(listUses(uses ?? expect.fail()).map(({ usedBy }) => usedBy)).toEqual(remembered.split(''));
});
