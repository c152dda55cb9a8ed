import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { backupSettings } from '../../model/backups/settings.ts';
import { parseRuns } from './catalogue.ts';
import { listExpiredSnapshots } from './retention.ts';
import { Shelf } from './testing/shelf.ts';

const [hourMs, dayMs] = [3_600_000, 86_400_000];
const keepOf = (text: string) => backupSettings.backupKeep.parse({ 'tscluster.backup-keep': text });

function prune(shelf: Shelf, keep: string, now: number): Shelf {
  const expired = listExpiredSnapshots(shelf.snapshots, { clusterId: 'c', keep: keepOf(keep), now });
  shelf.snapshots = shelf.snapshots.filter((one) => !expired.includes(one));
  return shelf;
}

/** A run on each day from Thursday, 1 January 2026, each followed by its retention. */
function nightly(days: number, keep: string, contentOf = (_day: number) => ({})): Shelf {
  const shelf = new Shelf();
  for (let day = 1; day <= days; day++) {
    const at = Date.UTC(2026, 0, day, 3, 30);
    prune(shelf.run(new Date(at).toISOString().slice(5, 10), at, contentOf(day)), keep, at + 60_000);
  }
  return shelf;
}

const having = ({ snapshots }: Shelf, name = 'data') =>
  parseRuns(snapshots).flatMap(({ id, volumes }) => (volumes.some(({ volume }) => volume === name) ? id : []));

test.each([
  ['1h', ['02-10']],
  ['3d', ['02-08', '02-09', '02-10']],
  ['2d,3w', ['02-01', '02-08', '02-09', '02-10']],
  ['9m', ['01-31', '02-10']],
  ['2y', ['02-10']],
])('after 41 nights, %s keeps %j', (keep, days) => {
  expect(having(nightly(41, keep))).toEqual(days);
});

test('all runs of the last 24 hours stay, and days without a run do not count', () => {
  const shelf = new Shelf()
    .run('a', 0)
    .run('b', hourMs)
    .run('c', 90 * dayMs);
  shelf.run('d', 90 * dayMs + hourMs).run('e', 90 * dayMs + 2 * hourMs);
  expect(having(prune(shelf, '2d', 91 * dayMs + hourMs / 2))).toEqual(['b', 'd', 'e']);
});

test('the newest run stays although a clock was far behind in the one before', () => {
  const shelf = new Shelf()
    .run('a', 42 * dayMs)
    .run('b', 0)
    .run('c', 42 * dayMs);
  expect(having(prune(shelf, '1d', 44 * dayMs))).toEqual(['c']);
});

test('a volume that has failed in the run of a week is kept from the run before', () => {
  const shelf = nightly(20, '3w', (day) => ({ volumes: day === 18 ? [{ volume: 'log' }] : [{}, { volume: 'log' }] }));
  expect([having(shelf), having(shelf, 'log')]).toEqual([
    ['01-11', '01-17', '01-20'],
    ['01-11', '01-18', '01-20'],
  ]);
});

test('a volume that fails from some day on keeps its last backup, and so do the images', () => {
  const shelf = nightly(30, '2d', (day) => ({ volumes: day <= 5 ? [{}] : [], hasImages: day <= 9 }));
  expect(having(shelf)).toEqual(['01-05']);
  expect(parseRuns(shelf.snapshots).findLast(({ images }) => images)?.id).toBe('01-09');
});

test('the last backup before each of ten empty starts stays', () => {
  const shelf = nightly(24, '1d', (day) => ({ volumes: [{ createdAt: Math.ceil(day / 2) }] }));
  expect(having(shelf).map((id) => Number(id.slice(3)))).toEqual([4, 6, 8, 10, 12, 14, 16, 18, 20, 22, 24]);
});

test('what no manifest names goes, unless it is of another cluster or program', () => {
  const shelf = new Shelf().run('a', 1, { unnamed: [{ volume: 'log' }] }).run('b', 2, { isCut: true });
  const theirs = new Shelf('other').run('x', 1, { isCut: true }).snapshots;
  shelf.snapshots = [...shelf.snapshots, ...theirs, { id: 'own', host: 'tscluster-c', path: '/etc', tags: [] }];
  expect(prune(shelf, '1d', 3).snapshots.map(({ id }) => id)).toEqual([
    'a/volume-data.tar',
    'a/cluster.tar',
    'x/volume-data.tar',
    'own',
  ]);
});

test("whatever the clocks say, the newest run stays whole, and each volume's last backup usable", async () => {
  const volumes = fc.array(fc.record({ volume: fc.constantFrom('a', 'b'), createdAt: fc.nat(2) }), { maxLength: 3 });
  const runs = fc.array(fc.record({ day: fc.nat(60), volumes, isCut: fc.boolean() }), { maxLength: 12 });
  await fc.assert(
    fc.property(runs, fc.constantFrom('1h', '2d', '1d,2w'), (all, keep) => {
      const shelf = new Shelf();
      const last = new Map<string, string>();
      let newest: string | undefined;
      for (const [at, { day, ...content }] of all.entries()) {
        prune(shelf.run(`r${at}`, day * dayMs, content), keep, day * dayMs);
        if (!content.isCut) newest = `r${at}`;
        for (const { volume } of content.isCut ? [] : content.volumes) last.set(volume, `r${at}`);
        for (const [volume, id] of last) expect(having(shelf, volume).at(-1)).toBe(id);
        const { id, removed = 0 } = parseRuns(shelf.snapshots).at(-1) ?? {};
        expect([id, removed]).toEqual([newest, 0]);
      }
    }),
    { seed: 1, numRuns: 40 },
  );
});

test.each(['', '0d', '7', '7d,3d', '1000d', '7 days', '7d,'])('--backup-keep %j is refused', (text) => {
  expect(() => keepOf(text)).toThrow('such as 7d,8w');
});

describe('a run that stays only for a volume', () => {
  const withImages = ({ snapshots }: Shelf) => parseRuns(snapshots).flatMap(({ id, images }) => (images ? id : []));

  test('loses its images, unless 0.6.0 has written it', () => {
    const shelf = nightly(9, '1d', (day) => ({ volumes: [{ volume: `pr${day}` }], hasImages: true, isOld: day <= 2 }));
    expect(withImages(shelf)).toEqual(['01-01', '01-02', '01-09']);
    expect(parseRuns(shelf.snapshots).map(({ hasLostImages }) => Number(hasLostImages))).toEqual([
      0, 0, 1, 1, 1, 1, 1, 1, 0,
    ]);
  });

  test('keeps them for a day, and for as long as they are the newest', () => {
    const shelf = new Shelf();
    for (const [at, id] of ['a', 'b', 'c'].entries())
      shelf.run(id, at * hourMs, { volumes: [{ volume: id }], hasImages: id !== 'c' });
    expect(withImages(prune(shelf, '1d', dayMs - 1))).toEqual(['a', 'b']);
    expect(withImages(prune(shelf, '1d', 9 * dayMs))).toEqual(['b']);
  });

  test('does not stand alone for its month after a change of the rules', () => {
    const shelf = nightly(41, '4w', (day) => ({ volumes: day === 31 ? [{ volume: 'pr' }] : [], hasImages: true }));
    expect(withImages(prune(shelf, '2m', Date.UTC(2026, 1, 12)))).toEqual(['01-25', '02-10']);
  });
});
