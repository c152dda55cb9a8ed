/** Nightly backups of a cluster in which previews come and go, 500 a year. CI runs ten weeks. */
import { expect, test } from 'vitest';
import { listNewestBackups, parseRuns } from '../../src/manager/backups/catalogue.ts';
import { listExpiredSnapshots } from '../../src/manager/backups/retention.ts';
import { Shelf } from '../../src/manager/backups/testing/shelf.ts';
import { isAll } from '../support/tier.ts';

const [nights, previews] = isAll ? [365, 500] : [73, 100];

/** Returns the runs that stay, if each of the previews has a volume and lives for three days. */
function keepWith(count: number) {
  const all = Array.from({ length: count }, (_, index) => ({ volume: `pr${index}`, born: (nights * index) / count }));
  const shelf = new Shelf();
  for (let night = 1; night <= nights; night++) {
    const now = Date.UTC(2026, 0, night, 3, 30);
    const living = all.filter(({ born }) => born <= night && night < born + 3).map(({ volume }) => ({ volume }));
    shelf.run(`night-${night}`, now, { volumes: [{}, ...living], hasImages: true });
    const expired = new Set(listExpiredSnapshots(shelf.snapshots, { clusterId: 'c', keep: { d: 7, w: 8 }, now }));
    shelf.snapshots = shelf.snapshots.filter((one) => !expired.has(one));
  }
  return parseRuns(shelf.snapshots);
}

test('previews keep their last backups, and the images of no further run', () => {
  const [without, runs] = [keepWith(0), keepWith(previews)];
  expect(without).toHaveLength(13);
  expect(runs.filter(({ images }) => images).map(({ id }) => id)).toEqual(without.map(({ id }) => id));
  expect(listNewestBackups(runs)).toHaveLength(1 + previews);
});
