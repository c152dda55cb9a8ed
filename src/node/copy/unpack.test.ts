import { lstatSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { catchRefusal, chunkLengths, cutIntoChunks, damageBytes, holds } from '../../../test/support/properties.ts';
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
import { toBytes } from '../../lib/tar.ts';
import { unpack } from './unpack.ts';

const options = { owner: undefined, keepsTypes: false, draftName: '.draft', mknod: () => expect.fail('no device') };
const unpackInto = (folder: string, archive: Buffer, lengths = [700]) =>
  unpack(cutIntoChunks(archive, lengths), folder, options);
const getTime = (folder: string, name: string) => lstatSync(toBytes(join(folder, name))).mtimeMs / 1000;

holds(
  'a tree arrives with its modes, links and times, however its archive is cut',
  fc.tuple(treesIn('web'), chunkLengths),
  ([members, lengths]) =>
    inScratch(async (folder) => {
      await unpackInto(folder, writeArchive(members), lengths);
      expect(listFiles(folder)).toEqual(listTree(members));
      for (const { type, name, modifiedAt } of members)
        if (type !== 'hardLink') expect(getTime(folder, name), name).toBe(modifiedAt);
    }),
  25,
);

holds(
  'the last entry of a name wins, whatever had the name before',
  fc.tuple(treesIn('web', { hasHardLinks: false }), treesIn('web', { hasHardLinks: false })),
  ([first, second]) =>
    inScratch(async (folder) => {
      await unpackInto(folder, writeArchive([...first, ...second]));
      expect(listFiles(folder)).toMatchObject(listTree(second));
      for (const { name, modifiedAt } of second) expect(getTime(folder, name), name).toBe(modifiedAt);
    }),
  25,
);

holds(
  'an archive that is cut off leaves only whole entries',
  fc.tuple(treesIn('web', { hasHardLinks: false }), fc.nat()),
  ([members, end]) =>
    inScratch(async (folder) => {
      const archive = writeArchive(members);
      await catchRefusal(['invalid'], () => unpackInto(folder, archive.subarray(0, end % archive.length)));
      expect(listTree(members)).toMatchObject(listFiles(folder));
    }),
  25,
);

// A long name has no checksum, but three changed bytes give it too few `..` to leave the scratch folder.
holds(
  'a damaged archive is unpacked or refused, and leaves no draft',
  damageBytes(treesIn('web').map(writeArchive)),
  (archive) =>
    inScratch(async (folder) => {
      await catchRefusal(['invalid'], () => unpackInto(folder, archive));
      expect(Object.keys(listFiles(folder)).filter((name) => name.endsWith('.draft'))).toEqual([]);
    }),
  25,
);

// The links stay inside: `unpack` follows them, and leaves it to the container's root to confine them.
holds(
  'no name and no hard link leads out of the folder',
  escapesFrom('.', ['b', 'missing']),
  (members) =>
    inScratch(async (parent, top) => {
      const folder = join(parent, 'target');
      for (const name of ['target', 'outside']) mkdirSync(join(parent, name));
      writeFileSync(join(parent, 'outside/file'), 'old');
      const before = listFilesOutside(top, folder);
      await catchRefusal(['invalid'], () => unpackInto(folder, writeArchive(members)));
      expect(listFilesOutside(top, folder)).toEqual(before);
      expect(lstatSync(folder).isDirectory()).toBe(true);
    }),
  60,
);

test('a file that replaces a folder of the same archive keeps its own time', () =>
  inScratch(async (folder) => {
    const members = [makeMember('folder', 'a', { modifiedAt: 1 }), makeMember('file', 'a', { modifiedAt: 2 })];
    await unpackInto(folder, writeArchive(members));
    expect(getTime(folder, 'a')).toBe(2);
  }));
