import { execFileSync } from 'node:child_process';
import { posix } from 'node:path';
import * as fc from 'fast-check';
import { expect } from 'vitest';
import { catchRefusal, chunkLengths, cutIntoChunks, damageBytes, holds } from '../../../test/support/properties.ts';
import {
  escapesFrom,
  inScratch,
  type Member,
  makeMember,
  readArchive,
  treesIn,
  writeArchive,
  writeMember,
  writePax,
} from '../../../test/support/tar-archives.ts';
import { checksumOf, setNumber } from '../../lib/tar.ts';
import { checkedArchive } from './archive-check.ts';

/** Returns the bytes that pass, and the refusal if there is one. */
async function check(archive: Buffer, base: string, lengths = [700]) {
  const chunks: Buffer[] = [];
  const refusal = await catchRefusal(['invalid'], async () => {
    for await (const bytes of checkedArchive(cutIntoChunks(archive, lengths), base)) chunks.push(bytes);
  });
  return { passed: Buffer.concat(chunks), refusal: refusal?.message };
}

/** Lists the names that would lead an extractor out of `base`: by themselves, or through an earlier link. */
function listEscapes(members: readonly Pick<Member, 'type' | 'name' | 'target'>[], base: string): string[] {
  const locate = (name: string) => `${posix.resolve('/up/client', name)}/`;
  const links: string[] = [];
  return members.flatMap(({ type, name, target }) => {
    const isBehindLink = (path: string) => links.some((link) => path.startsWith(link) && path !== link);
    const escapes = (path: string) => !path.startsWith(locate(base)) || isBehindLink(path);
    const isEscape = escapes(locate(name)) || (type === 'hardLink' && escapes(locate(target)));
    if (type === 'link' || type === 'hardLink') links.push(locate(name));
    return isEscape ? name : [];
  });
}

const bases = fc.constantFrom('web', '.');

holds(
  'the archive of a tree passes unchanged, however it is cut',
  fc.tuple(treesIn('web'), bases, chunkLengths),
  async ([members, base, lengths]) => {
    const archive = writeArchive(members);
    const { passed, refusal } = await check(archive, base, lengths);
    expect([refusal, passed.equals(archive)]).toEqual([undefined, true]);
  },
  100,
);

holds(
  'what GNU tar makes of a tree passes',
  fc.tuple(treesIn('web'), fc.constantFrom('gnu', 'posix')),
  ([members, format]) =>
    inScratch(async (cwd) => {
      execFileSync('tar', ['-xf', '-'], { cwd, input: writeArchive(members), stdio: 'pipe' });
      const archive = execFileSync('tar', [`--format=${format}`, '-cf', '-', 'web'], { cwd });
      expect((await check(archive, 'web')).refusal).toBeUndefined();
    }),
  10,
);

const escapes = bases.chain((base) => fc.record({ base: fc.constant(base), members: escapesFrom(base, ['..']) }));

holds(
  'no entry that leads out of the path reaches the client',
  fc.tuple(escapes, chunkLengths),
  async ([{ base, members }, lengths]) => {
    const { passed } = await check(Buffer.concat(members.map(writeHeader)), base, lengths);
    expect(listEscapes(members.slice(0, Math.floor(passed.length / 512)), base)).toEqual([]);
  },
  1000,
);

/** Writes a member as one block, so that the length of what has passed tells which members have. */
function writeHeader({ type, name, target }: Member): Buffer {
  return writeMember(makeMember(type, name, { target }));
}

holds(
  'a damaged archive gets the same verdict however it is cut, and passes only if it stays in the path',
  fc.tuple(damageBytes(treesIn('web').map(writeArchive)), chunkLengths),
  async ([archive, lengths]) => {
    const { refusal } = await check(archive, 'web', [archive.length]);
    expect((await check(archive, 'web', lengths)).refusal).toBe(refusal);
    const members = await catchRefusal(['invalid'], () => readArchive(archive));
    if (refusal === undefined && Array.isArray(members)) expect(listEscapes(members, 'web')).toEqual([]);
  },
);

/** Pads a name to the 100 characters at which a header cuts a longer one. */
const padded = (cut: string) =>
  `${'./'
    .repeat(50)
    .slice(0, 100 - cut.length)
    .replace(/\.$/, '/')}${cut}`;
const extendedMembers = fc
  .tuple(
    fc.constantFrom('file', 'link'),
    fc.constantFrom([padded('w'), 'eb/a'], [padded('web/a'), 'b'], ['web/a/file', ''], ['web/b', '']),
    fc.array(fc.constantFrom(['path'], ['comment'], ['path', 'comment'], ['path', 'empty path']), { maxLength: 2 }),
  )
  .map(([type, [cut, rest], headers]) => {
    const records = { path: ['path', cut + rest], 'empty path': ['path', ''], comment: ['comment', 'x'] };
    const extensions = headers.map((keys) => keys.map((key) => records[key]));
    // Go and GNU tar go by the last extended header alone, and Go by the last record of a key.
    const name = new Map(extensions.at(-1)).get('path') || cut;
    const own = writeMember(makeMember(type, 'x', { target: type === 'link' ? '..' : '' }));
    own.write(cut, 'latin1');
    setNumber(own, 'checksum', checksumOf(own));
    return { type, name, target: '', bytes: Buffer.concat([...extensions.map(writePax), own]) };
  });

holds(
  "extended headers hide no way out from Docker's client",
  fc.tuple(fc.array(extendedMembers, { minLength: 1, maxLength: 2 }), bases),
  async ([members, base]) => {
    const { refusal } = await check(Buffer.concat(members.map(({ bytes }) => bytes)), base);
    if (refusal === undefined) expect(listEscapes(members, base)).toEqual([]);
  },
  1000,
);
