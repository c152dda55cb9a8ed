import { mkdirSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { expect } from 'vitest';
import { catchRefusal, damageBytes, holds } from '../../../test/support/properties.ts';
import {
  escapesFrom,
  inScratch,
  listFiles,
  listFilesOutside,
  listTree,
  makeMember,
  treesIn,
  writeArchive,
} from '../../../test/support/tar-archives.ts';
import { addMountPoint, unpackFiles } from './packed-files.ts';

const trees = treesIn('files', { hasHardLinks: false });

holds(
  'a tree arrives with its modes and links',
  trees,
  (members) =>
    inScratch(async (folder) => {
      await unpackFiles(writeArchive(members), join(folder, 'files'), userInfo());
      expect(listFiles(folder)).toEqual(listTree(members));
    }),
  25,
);

/** Expects that the archive is unpacked or refused, and that it and a mount point change nothing beside them. */
function expectConfined(archive: Buffer): Promise<void> {
  return inScratch(async (folder, top) => {
    const path = join(folder, '0');
    mkdirSync(join(folder, 'outside'));
    writeFileSync(join(folder, 'outside/file'), 'old');
    const before = listFilesOutside(top, path);
    await catchRefusal(['invalid'], async () => {
      await unpackFiles(archive, path, userInfo());
      await addMountPoint(path, 'a/point', true);
    });
    expect(listFilesOutside(top, path)).toEqual(before);
  });
}

holds(
  'no name and no link leads out of the mount',
  escapesFrom('files', ['..', '../outside', '../outside/file', 'b', '']),
  (members) => expectConfined(writeArchive([makeMember('folder', 'files'), ...members])),
  80,
);

holds('a damaged archive is unpacked or refused', damageBytes(trees.map(writeArchive)), expectConfined, 25);
