import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { expect, onTestFinished, test } from 'vitest';
import { checksumOf, entryTypes, padding, readTar, type TarEntry, tarHeader, toByteString } from './tar.ts';

const runs = { seed: 1, numRuns: 300 };
const byte = fc.integer({ min: 1, max: 255 }).map((code) => String.fromCharCode(code));
const lengths = fc.oneof(fc.integer({ min: 1, max: 1200 }), fc.constantFrom(98, 99, 100, 101, 511, 512));
const names = lengths.chain((length) => fc.string({ unit: byte, minLength: length, maxLength: length }));
const id = fc.oneof(fc.nat(70_000), fc.integer({ min: 0, max: 2 ** 32 - 1 }));
const entries = fc
  .record({
    name: names.map((name) => name.replace(/\/$/, '.')),
    type: fc.constantFrom(...entryTypes),
    target: fc.oneof(fc.constant(''), names),
    mode: fc.nat(0o7777),
    uid: id,
    gid: id,
    size: fc.nat(1500),
    modifiedAt: fc.maxSafeNat(),
    major: fc.nat(4095),
    minor: fc.nat(2 ** 20),
  })
  .map((entry): TarEntry => ({ ...entry, size: entry.type === 'file' ? entry.size : 0 }));
const lists = fc.array(entries, { minLength: 1, maxLength: 4 });

const contentOf = ({ size, name }: TarEntry) => Buffer.alloc(size, name, 'latin1');
const write = (list: readonly TarEntry[]) =>
  Buffer.concat(list.flatMap((entry) => [tarHeader(entry), contentOf(entry), padding(entry.size)]));

async function* pieces(archive: Buffer, length: number) {
  for (let at = 0; at < archive.length; at += length) yield archive.subarray(at, at + length);
}

async function read(archive: Buffer, length = 700) {
  const found = [];
  for await (const { entry, content } of readTar(pieces(archive, length))) {
    const parts = [];
    for await (const part of content) parts.push(part);
    found.push({ ...entry, content: Buffer.concat(parts).toString('latin1') });
  }
  return found;
}

const expected = (list: readonly TarEntry[]) =>
  list.map((entry) => ({ ...entry, content: contentOf(entry).toString('latin1') }));

/** Gives the first header the checksum of what it says now. */
function seal(archive: Buffer): Buffer {
  archive.write(`${checksumOf(archive.subarray(0, 512)).toString(8).padStart(7, '0')}\0`, 148);
  return archive;
}

test('what is written is read back, however the stream is cut, with or without the end', async () => {
  const property = fc.property(lists, fc.integer({ min: 7, max: 3000 }), fc.nat(3), async (list, length, ends) => {
    expect(await read(Buffer.concat([write(list), Buffer.alloc(512 * ends)]), length)).toEqual(expected(list));
  });
  await fc.assert(property, runs);
});

test('content that is not read is skipped', async () => {
  const property = fc.property(lists, async (list) => {
    const found = [];
    for await (const { entry } of readTar(pieces(write(list), 700))) found.push(entry);
    expect(found).toEqual(list);
  });
  await fc.assert(property, runs);
});

test('an archive that ends within an entry is refused', async () => {
  const property = fc.property(entries, fc.nat(), fc.boolean(), async (entry, cut, isAtBlock) => {
    const archive = write([entry]);
    const at = 1 + (cut % (archive.length - 1));
    const end = isAtBlock && at > 512 ? at - (at % 512) : at;
    await expect(read(archive.subarray(0, end))).rejects.toThrow('it ends in the middle of an entry');
  });
  await fc.assert(property, runs);
});

test.each([200, 2000])('%i bytes of another format are refused with the formats that work', async (size) => {
  await expect(read(Buffer.alloc(size, 'BZh9'))).rejects.toThrow('send a tar archive, plain or compressed with gzip');
});

test('a header with a changed byte is refused', async () => {
  const places = fc.nat(511).filter((at) => at < 148 || at >= 156);
  const property = fc.property(entries, places, fc.integer({ min: 1, max: 255 }), async (entry, at, bits) => {
    const archive = write([entry]);
    archive.writeUInt8(archive.readUInt8(at) ^ bits, at);
    await expect(read(archive)).rejects.toThrow('a header is damaged');
  });
  await fc.assert(property, runs);
});

test('any header with a right checksum gives sound entries or a refusal', async () => {
  const values = fc.oneof(fc.nat(255), fc.constantFrom(0, 0x80, 0xff, ...Buffer.from(' -0789LKSgx')));
  const places = fc.oneof(fc.integer({ min: 100, max: 156 }), fc.constantFrom(124, 156), fc.nat(1023));
  const changes = fc.array(fc.tuple(places, values), { maxLength: 6 });
  const outcomes = new Set<string>();
  const property = fc.property(lists, changes, async (list, changed) => {
    const archive = write(list);
    for (const [at, value] of changed) archive[at] = value;
    const found = await read(seal(archive)).catch((error: unknown) => {
      expect(error).toMatchObject({ kind: 'invalid' });
      return [];
    });
    outcomes.add(found.length > 0 ? 'read' : 'refused');
    for (const { name, target, content, type, ...numbers } of found) {
      expect([`${name}${target}`.includes('\0'), content.length]).toEqual([false, numbers.size]);
      expect(entryTypes).toContain(type);
      expect(Object.values(numbers).filter((value) => !Number.isSafeInteger(value) || value < 0)).toEqual([]);
    }
  });
  await fc.assert(property, { ...runs, numRuns: 1000 });
  expect([...outcomes].sort()).toEqual(['read', 'refused']);
});

function pax(key: string, value: string, entry: TarEntry): Buffer {
  const rest = ` ${key}=${value}\n`;
  const size = rest.length + String(rest.length + String(rest.length).length).length;
  const header = tarHeader({ ...entry, name: 'pax', target: '', size });
  header.write('x', 156);
  return Buffer.concat([seal(header), Buffer.from(`${size}${rest}`, 'latin1'), padding(size)]);
}

test('records of pax override the next entry, and no other', async () => {
  const property = fc.property(entries, entries, id, async (one, other, uid) => {
    const short = { ...one, name: 'short' };
    const archive = Buffer.concat([pax('path', one.name, one), pax('uid', `${uid}`, one), write([short, other])]);
    expect(await read(archive)).toMatchObject([{ ...one, uid }, other]);
  });
  await fc.assert(property, runs);
});

test('a size of more than 8 GiB is kept, and an extended header of that size is refused unread', async () => {
  const [some = expect.fail()] = await fc.sample(entries, { seed: 1, numRuns: 1 });
  const header = tarHeader({ ...some, name: 'large', target: '', type: 'file', size: 2 ** 40 });
  expect((await readTar(pieces(header, 512)).next()).value).toMatchObject({ entry: { size: 2 ** 40 } });
  header.write('x', 156);
  await expect(read(seal(header))).rejects.toThrow('an extended header has more than 1048576 bytes');
});

test('only a backup may have over 1 MB of attributes for a file, and the records around them hold', async () => {
  const [some = expect.fail()] = await fc.sample(entries, { seed: 1, numRuns: 1 });
  const attribute = `${'60000 SCHILY.xattr.user.note='.padEnd(59_999, '\n1 ')}\n`;
  const build = (records: string) => {
    const header = tarHeader({ ...some, name: 'pax', target: '', size: records.length });
    header.write('x', 156);
    return Buffer.concat([seal(header), Buffer.from(records), padding(records.length), write([some])]);
  };
  const readFirst = (archive: Buffer) => readTar(pieces(archive, 7000), { isBackup: true }).next();
  const archive = build(`9 uid=12\n${attribute.repeat(40)}9 gid=34\n`);
  expect((await readFirst(archive)).value.entry).toEqual({ ...some, uid: 12, gid: 34 });
  await expect(read(archive)).rejects.toThrow('an extended header has more than');
  await expect(readFirst(archive.subarray(0, 100_000))).rejects.toThrow('it ends in the middle');
  for (const damage of ['x', '0 ', '20 ', '2000000 '])
    await expect(readFirst(build(damage + attribute.repeat(40)))).rejects.toThrow('an extended header');
});

test.each(['gnu', 'posix', 'ustar', 'v7'])('what tar makes is read: %s', async (format) => {
  const folder = mkdtempSync(join(tmpdir(), 'tscluster-tar-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const deep = `wéb/${'d'.repeat(format === 'v7' ? 10 : 80)}`;
  const name = `${deep}/${'f'.repeat(60)}`;
  mkdirSync(join(folder, deep), { recursive: true });
  writeFileSync(join(folder, name), 'content', { mode: 0o600 });
  symlinkSync('/etc', join(folder, 'link'));
  const flags = [`--format=${format}`, '--no-recursion', '--owner=:12', '--group=:34', '--mtime=@1000'];
  const archive = execFileSync('tar', ['-C', folder, ...flags, '-cf', '-', 'wéb', name, 'link']);
  expect(await read(archive)).toMatchObject([
    { name: toByteString('wéb/'), type: 'folder' },
    { name: toByteString(name), type: 'file', content: 'content', mode: 0o600, uid: 12, gid: 34, modifiedAt: 1000 },
    { name: 'link', type: 'link', target: '/etc' },
  ]);
});
