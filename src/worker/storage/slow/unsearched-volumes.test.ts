/** A write that the search cannot reach still counts, since a volume without one is deleted with its task. */
import { execFileSync } from 'node:child_process';
import { linkSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { WriteFinder } from '../written-files.ts';

/** Makes a volume that was empty when its container started. */
function makeVolume() {
  const folder = mkdtempSync(join(tmpdir(), 'unsearched-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const search = { folder, filledAt: 0, mountPoints: [], isDatabase: false };
  return { folder, find: () => new WriteFinder(new VirtualClock()).find(search, true) };
}

test('a file that cannot be looked at, such as one whose name is not UTF-8, counts as written', async () => {
  const { folder, find } = makeVolume();
  expect(await find()).toEqual({});
  writeFileSync(Buffer.concat([Buffer.from(`${folder}/`), Buffer.from('café', 'latin1')]), 'row');
  expect(await find()).toMatchObject({ isWritten: true });
});

test('a file behind 200,000 other entries counts as written', async () => {
  const { folder, find } = makeVolume();
  // Links to pipes are quick to make, and are no writes. A file system limits the links of one pipe.
  for (const pipe of ['a', 'b', 'c', 'd'].map((name) => join(folder, name))) {
    execFileSync('mkfifo', [pipe]);
    for (let count = 1; count < 50_000; count++) linkSync(pipe, `${pipe}${count}`);
  }
  mkdirSync(join(folder, 'last'));
  writeFileSync(join(folder, 'last/rows'), 'row');
  expect(await find()).toMatchObject({ isWritten: true });
});
