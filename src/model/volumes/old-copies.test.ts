import { expect, test } from 'vitest';
import { hasTakenPlaceOf } from './old-copies.ts';
import { addUse, earlierUsesMax, importUser, listUses } from './volume.ts';

const stamp = (generation: number, lineage = 'main') => ({ lineage, generation });
const imported = { earlier: [{ usedBy: importUser, usedAt: 20 }] };

test.each([
  ['the same folder', { createdAt: 10, stamp: stamp(6) }, true],
  ['an empty start', { createdAt: 20, stamp: stamp(6) }, false],
  ['an import', { createdAt: 20, stamp: stamp(6), ...imported }, true],
  ['an import on a node whose clock is behind', { createdAt: 1, stamp: stamp(6), ...imported }, true],
  ['an import that has no stamp yet', { createdAt: 20, ...imported }, true],
  ['an earlier import without a stamp', { createdAt: 1, ...imported }, false],
  ['an import that the old copy has outlived', { createdAt: 20, stamp: stamp(4), ...imported }, false],
  ['an import for a writer that is pinned apart', { createdAt: 20, stamp: stamp(6, 'other'), ...imported }, false],
])('whether an old copy may go for %s', (_, current, mayGo) => {
  const old = { createdAt: 10, stamp: stamp(5), mark: { state: 'old', moveId: 'm' } };
  expect(hasTakenPlaceOf({ usedBy: 'db.1', usedAt: 30, ...current }, old)).toBe(mayGo);
});

test('an import still counts after many more slots have used the volume', () => {
  const users = ['db.1', importUser, ...Array.from({ length: 3 * earlierUsesMax }, (_, at) => `web.${at}`)];
  const uses = users.reduce((before, usedBy, usedAt) => addUse({ usedBy, usedAt }, before), undefined);
  expect(listUses(uses)).toHaveLength(earlierUsesMax + 1);
  expect(hasTakenPlaceOf({ createdAt: 20, ...uses }, { createdAt: 10 })).toBe(true);
});
