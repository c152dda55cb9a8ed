/** Seeded archives through the real tar of a node's volumes. Needs root. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import * as fc from 'fast-check';
import { expect } from 'vitest';
import { realClock } from '../../src/lib/real.ts';
import { pack, unpack } from '../../src/worker/storage/tar.ts';
import { catchRefusal, chunkLengths, cutIntoChunks, holds } from '../support/properties.ts';
import {
  escapesFrom,
  inScratch,
  listFiles,
  listFilesOutside,
  listTree,
  treesIn,
  writeArchive,
} from '../support/tar-archives.ts';

const { signal } = new AbortController();

function importInto(folder: string, archive: Buffer, lengths = [3000]): Promise<void> {
  mkdirSync(join(folder, '_data'), { recursive: true });
  return unpack(folder, { name: 'data', labels: {}, input: cutIntoChunks(archive, lengths), signal }, realClock);
}

async function exportFrom(folder: string): Promise<Buffer> {
  const parts: Uint8Array[] = [];
  const write = async (bytes: Uint8Array) => void parts.push(bytes);
  const end = await pack(folder, { name: 'data', isLive: false, write, onProgress: () => {}, signal }, realClock);
  return Buffer.concat([...parts, end]);
}

holds(
  'a tree outlasts an import, an export and another import, however its archive is cut',
  fc.tuple(treesIn('.'), chunkLengths, fc.boolean()),
  ([members, lengths, isCompressed]) =>
    inScratch(async (folder) => {
      const [first, second] = [join(folder, 'first'), join(folder, 'second')];
      const archive = writeArchive(members);
      await importInto(first, isCompressed ? gzipSync(archive) : archive, lengths);
      await importInto(second, await exportFrom(first), lengths);
      expect(listFiles(join(second, '_data'))).toEqual(listTree(members));
    }),
  4,
);

holds(
  'an archive that lacks a part of its entries is refused',
  fc.tuple(treesIn('.'), fc.nat(), fc.boolean()),
  ([members, cut, isAtBlock]) =>
    inScratch(async (folder) => {
      const archive = writeArchive(members);
      const end = cut % (archive.length - 1023);
      const part = archive.subarray(0, isAtBlock ? end - (end % 512) : end);
      await expect(importInto(folder, part)).rejects.toMatchObject({ kind: 'invalid' });
    }),
  8,
);

holds(
  'no name and no link leads out of the volume',
  escapesFrom('.', ['..', '../outside', 'b']),
  (members) =>
    inScratch(async (folder, top) => {
      mkdirSync(join(folder, 'outside'));
      const before = listFilesOutside(top, join(folder, '_data'));
      await catchRefusal(['invalid'], () => importInto(folder, writeArchive(members)));
      expect(listFilesOutside(top, join(folder, '_data'))).toEqual(before);
    }),
  8,
);
