import {
  appendFileSync,
  chmodSync,
  mkdirSync,
  mkdtempSync,
  rmSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { WriteFinder } from './written-files.ts';

/** Makes a volume that an image has filled with these files. */
async function fill(...files: readonly string[]) {
  const folder = mkdtempSync(join(tmpdir(), 'written-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const make = (path: string) => {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), '');
    return join(folder, path);
  };
  for (const path of files) make(path);
  const filledAt = Date.now() + 1;
  await setTimeout(25); // the clock of a file system is coarse
  return { folder, make, search: { folder, filledAt, mountPoints: ['conf/mounted'], isDatabase: false } };
}

type Volume = Awaited<ReturnType<typeof fill>>;
const written = { isWritten: true };
const mixed = { isWritten: true, hasImageFiles: true };

test.each<[string, string[], (volume: Volume) => unknown, object]>([
  ['nothing', ['a'], () => {}, {}],
  ['a new folder', [], ({ folder }) => mkdirSync(join(folder, 'new')), {}],
  ["a new mode of the image's file", ['a'], ({ folder }) => chmodSync(join(folder, 'a'), 0o600), {}],
  ['a mount point', [], ({ make }) => make('conf/mounted'), {}],
  ['a cache and a log', [], ({ make }) => [make('var/cache/page'), make('log/today')], {}],
  ['an empty file', [], ({ make }) => make('deep/below/file'), written],
  ['a link', [], ({ folder }) => symlinkSync('/', join(folder, 'link')), written],
  ['a copy with its old time', [], ({ make }) => utimesSync(make('copy'), 1, 1), written],
  ["a file beside the image's", ['z/a'], ({ make }) => make('b'), mixed],
  ["a file beside Git's placeholders", ['.keep', 'a/.gitkeep', 'b/.gitignore'], ({ make }) => make('db'), written],
  ["a file beside the image's modules", ['node_modules/a/index.js'], ({ make }) => make('db'), mixed],
  ["a file beside the image's cache", ['var/cache/routes'], ({ make }) => make('db'), mixed],
  ['a file beside a new cache', [], ({ make }) => [make('db'), make('cache/page')], written],
  ["a cache amid the image's modules", ['node_modules/a'], ({ make }) => make('node_modules/.cache/b'), {}],
  ["a write to the image's file", ['a'], ({ folder }) => appendFileSync(join(folder, 'a'), 'row'), mixed],
])('what %s counts as', async (_, files, act, expected) => {
  const volume = await fill(...files);
  act(volume);
  expect(await new WriteFinder(new VirtualClock()).find(volume.search, false)).toEqual(expected);
});

test('a volume that cannot be read counts as written, since deleting it would be a guess', async () => {
  const { folder, search } = await fill();
  const unreadable = { ...search, folder: join(folder, 'gone') };
  expect(await new WriteFinder(new VirtualClock()).find(unreadable, false)).toEqual(written);
});

test("a database's folder of logs counts", async () => {
  const { make, search } = await fill();
  make('log/wal');
  expect(await new WriteFinder(new VirtualClock()).find({ ...search, isDatabase: true }, false)).toEqual(written);
});

test('a search rests for fifty times its duration, except for the last one', async () => {
  const { make, search } = await fill();
  const times = [0, 1_000, 50_999, 51_000, 51_000];
  const finder = new WriteFinder({ monotonic: () => times.shift() ?? 0 } as VirtualClock);
  await finder.find(search, false);
  make('file');
  expect([await finder.find(search, false), await finder.find(search, false)]).toEqual([{}, written]);
  expect(await finder.find(search, true)).toEqual(written);
});
