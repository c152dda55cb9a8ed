/** Seeded tar archives: those of ordinary trees, and those whose names and links try to leave their folder. */
import { lstatSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, posix } from 'node:path';
import * as fc from 'fast-check';
import { checksumOf, padding, readTar, setNumber, type TarEntry, tarHeader, toBytes } from '../../src/lib/tar.ts';
import { cutIntoChunks } from './properties.ts';

/** `content` has one Latin-1 character for each byte, like the names. */
export type Member = TarEntry & { readonly content: string };

export function makeMember(type: TarEntry['type'], name: string, more: Partial<Member> = {}): Member {
  const content = type === 'file' ? (more.content ?? '') : '';
  const numbers = { mode: 0o755, uid: process.getuid(), gid: process.getgid(), modifiedAt: 0, major: 0, minor: 0 };
  return { type, name, target: '', ...numbers, ...more, content, size: content.length };
}

export function writeMember(member: Member): Buffer {
  return Buffer.concat([tarHeader(member), toBytes(member.content), padding(member.size)]);
}

export function writeArchive(members: readonly Member[]): Buffer {
  return Buffer.concat([...members.map(writeMember), Buffer.alloc(1024)]);
}

/** Writes an extended header of pax with these records. */
export function writePax(records: readonly (readonly [string, string])[]): Buffer {
  const lines = records.map(([key, value]) => {
    const rest = ` ${key}=${value}\n`;
    return `${rest.length + String(rest.length + String(rest.length).length).length}${rest}`;
  });
  const bytes = writeMember(makeMember('file', 'pax', { content: lines.join('') }));
  bytes.write('x', 156);
  setNumber(bytes, 'checksum', checksumOf(bytes.subarray(0, 512)));
  return bytes;
}

export async function readArchive(archive: Buffer): Promise<Member[]> {
  const members: Member[] = [];
  for await (const { entry, content } of readTar(cutIntoChunks(archive, [archive.length])))
    members.push({ ...entry, content: Buffer.concat(await Array.fromAsync(content)).toString('latin1') });
  return members;
}

const fileNames = fc.constantFrom('a', 'b', '..a', '-rf', ' ', 'a\nb', '\xff', '\xc3\xa9', '__proto__', 'n'.repeat(95));
const contents = fc
  .tuple(fc.constantFrom(0, 1, 511, 512, 513, 3000), fc.constantFrom('\0', 'abc', '\xff\n'))
  .map(([length, pattern]) => ''.padEnd(length, pattern));

/** The members of a tree in the folder `root`, as `tar -c` orders them: each folder before what it holds. */
export function treesIn(root: string, { hasHardLinks = true } = {}): fc.Arbitrary<Member[]> {
  const plans = fc.record({
    type: fc.constantFrom('file', 'file', 'folder', 'folder', 'link', hasHardLinks ? 'hardLink' : 'file'),
    name: fileNames,
    choice: fc.nat(100),
    content: contents,
    mode: fc.nat(0o77).map((bits) => 0o700 + bits),
    modifiedAt: fc.nat(2e9),
  });
  return fc.array(plans, { minLength: 1, maxLength: 8 }).map((all) => {
    const members = [makeMember('folder', root)];
    for (const { type, name: base, choice, ...more } of all) {
      const pick = (wanted: string) => {
        const candidates = members.filter((member) => member.type === wanted);
        return candidates[choice % candidates.length]?.name;
      };
      const name = `${pick('folder')}/${base}`;
      const target = { link: `to/${base}`, hardLink: pick('file'), file: '', folder: '' }[type];
      if (target !== undefined && !members.some((member) => member.name === name))
        members.push(makeMember(type, name, { ...more, target }));
    }
    return members;
  });
}

/**
 * Members with few names, which meet each other, and some of which lead out of `root`. No name and no
 * target is absolute or has more than two `..`, so all stay in the folder of `inScratch`.
 */
export function escapesFrom(root: string, linkTargets: readonly string[]): fc.Arbitrary<Member[]> {
  const inner = ['', '/a', '/a', '/b', '/a/b', '/a/b', '/a/', '/./a', '//a', '/a/../b'].map((rest) => root + rest);
  const outer = ['..', '../a', '../outside/file', `${root}/..`, `${root}/../../a`, `${root}x`, 'outside/file'];
  const names = fc.oneof(
    { arbitrary: fc.constantFrom(...inner), weight: 6 },
    { arbitrary: fc.constantFrom(...outer), weight: 1 },
  );
  const members = fc.oneof(
    names.map((name) => makeMember('file', name, { content: 'new' })),
    names.map((name) => makeMember('folder', name, { mode: 0o711 })),
    fc.tuple(names, fc.constantFrom(...linkTargets)).map(([name, target]) => makeMember('link', name, { target })),
    fc.tuple(names, names).map(([name, target]) => makeMember('hardLink', name, { target })),
  );
  const throughLink = fc
    .tuple(fc.constantFrom(...inner), fc.constantFrom(...linkTargets), fc.constantFrom('file', 'folder'))
    .map(([name, target, type]) => [makeMember('link', name, { target }), makeMember(type, `${name}/new`)]);
  const steps = fc.oneof({ arbitrary: members, weight: 3 }, { arbitrary: throughLink, weight: 1 });
  return fc.array(steps, { minLength: 1, maxLength: 4 }).map((all) => all.flat());
}

/** Runs the work in a new folder, which lies so deep in a temporary one that `escapesFrom` cannot leave that. */
export async function inScratch<T>(work: (folder: string, top: string) => Promise<T>): Promise<T> {
  const top = mkdtempSync(join(tmpdir(), 'tsc-archives-'));
  const folder = join(top, ...'1234');
  try {
    mkdirSync(folder, { recursive: true });
    return await work(folder, top);
  } finally {
    rmSync(top, { recursive: true });
  }
}

export type Listing = Record<string, string>;

/** Describes each file below the folder, by its path. It follows no link. */
export function listFiles(folder: string, inner = ''): Listing {
  const listing: Listing = {};
  for (const base of readdirSync(toBytes(posix.join(folder, inner)), 'latin1')) {
    const name = `${inner}/${base}`;
    const path = toBytes(folder + name);
    const stat = lstatSync(path);
    const mode = (stat.mode & 0o7777).toString(8);
    if (stat.isSymbolicLink()) listing[name] = `link ${readlinkSync(path, 'latin1')}`;
    else if (stat.isDirectory()) Object.assign(listing, { [name]: `folder ${mode}` }, listFiles(folder, name));
    else listing[name] = `file ${mode} ${stat.nlink} ${readFileSync(path, 'latin1')}`;
  }
  return listing;
}

/** Returns what `listFiles` finds where a tree was unpacked. */
export function listTree(members: readonly Member[]): Listing {
  const describe = ({ type, name, target, mode, content }: Member): string => {
    if (type === 'link') return `link ${target}`;
    if (type === 'hardLink') return describe(members.find((member) => member.name === target));
    const names = 1 + members.filter((member) => member.type === 'hardLink' && member.target === name).length;
    return type === 'folder' ? `folder ${mode.toString(8)}` : `file ${mode.toString(8)} ${names} ${content}`;
  };
  const named = members.map((member) => [posix.resolve('/', member.name), describe(member)]);
  return Object.fromEntries(named.filter(([name]) => name !== '/'));
}

/** Lists the files in `top`, except the one at `path` and those in it. */
export function listFilesOutside(top: string, path: string): Listing {
  const inner = `${path.slice(top.length)}/`;
  return Object.fromEntries(Object.entries(listFiles(top)).filter(([name]) => !`${name}/`.startsWith(inner)));
}
