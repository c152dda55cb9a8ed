import { execFileSync } from 'node:child_process';
import { linkSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { tarHeader } from '../../lib/tar.ts';
import { checkedArchive } from './archive-check.ts';

function entry(name: string, { type = '0', content = '', target = '', prefix = '' } = {}): Buffer {
  const header = Buffer.alloc(512);
  header.write(name, 0, 100, 'latin1');
  header.write('0000644\0', 100);
  header.write(`${Buffer.byteLength(content).toString(8).padStart(11, '0')}\0`, 124);
  header.write(`        ${type}${target}`, 148);
  header.write('ustar\u000000', 257);
  header.write(prefix, 345);
  const sum = header.reduce((all, byte) => all + byte, 0);
  header.write(`${sum.toString(8).padStart(6, '0')}\0 `, 148);
  const data = Buffer.alloc(Math.ceil(Buffer.byteLength(content) / 512) * 512);
  data.write(content);
  return Buffer.concat([header, data]);
}

/** In pieces that fit no header. */
async function* pieces(archive: Buffer) {
  for (let at = 0; at < archive.length; at += 700) yield archive.subarray(at, at + 700);
}

async function check(archive: Buffer, base = 'web'): Promise<Buffer> {
  const passed: Buffer[] = [];
  for await (const bytes of checkedArchive(pieces(archive), base)) passed.push(bytes);
  return Buffer.concat(passed);
}

const long = (text: string) => entry('././@LongLink', { type: 'L', content: `${text}\0` });
const pax = (text: string) => entry('PaxHeaders/x', { type: 'x', content: text });
const cut = 'web/'.padEnd(100, 'a');
const cutLink = [long(`${cut}b`), entry(cut, { type: '2', target: '/' })];

test.each([
  ['another name', [entry('home/.ssh/authorized_keys')]],
  ['a name that begins alike', [entry('web2')]],
  ['an absolute name', [entry('/web')]],
  ['a way out', [entry('web/../../a')]],
  ['a second file', [entry('web', { content: 'x'.repeat(1000) }), entry('a')]],
  ['a long name of GNU', [long('a'), entry('web')]],
  ['a name of pax', [pax('10 path=a\n'), entry('web')]],
  ['a name beside that of pax', [pax('12 path=web\n'), entry('a')]],
  ['another size of pax', [pax('10 size=0\n'), entry('web', { content: 'x' })]],
  ['a name for all that follow', [entry('x', { type: 'g', content: '10 path=a\n' }), entry('web')]],
  ['a file behind a link', [entry('web', { type: '5' }), entry('web/l', { type: '2', target: '/' }), entry('web/l/a')]],
  ['a file in place of a link', [entry('web', { type: '2', target: '/a' }), entry('web')]],
  ['a file behind the cut name of a link', [...cutLink, entry('a', { prefix: cut })]],
  ['a file in place of the cut name of a link', [...cutLink, entry(cut)]],
  ['a second name of a file elsewhere', [entry('web', { type: '1', target: '/etc/passwd' })]],
  ['what follows the end', [entry('web'), Buffer.alloc(1024), entry('a')]],
])('%s is refused', async (_what, parts) => {
  await expect(check(Buffer.concat(parts))).rejects.toThrow(/^the archive of the container is refused/);
});

/** The long name is in `.`, but its first 100 characters lead out. */
const cutWayOut = `${'./'.repeat(49)}..`;

test.each([
  ['a file behind a link in place of the folder', [entry('.', { type: '2', target: '..' }), entry('a')]],
  ['a long name that a second header drops', [pax(`111 path=${cutWayOut}a\n`), pax('6 a=b\n'), entry(cutWayOut)]],
  ['a long name that an empty one drops', [pax(`111 path=${cutWayOut}a\n8 path=\n`), entry(cutWayOut)]],
])('in the archive of ".", %s is refused', async (_what, parts) => {
  await expect(check(Buffer.concat(parts), '.')).rejects.toThrow(/behind a link|two extended headers|name is empty/);
});

test.each(['gnu', 'posix', 'ustar'])('what tar makes passes as it is: %s', async (format) => {
  const folder = mkdtempSync(join(tmpdir(), 'archive-'));
  try {
    const deep = join(folder, 'wéb', 'd'.repeat(80), format === 'ustar' ? 'e' : 'e'.repeat(120));
    mkdirSync(deep, { recursive: true });
    writeFileSync(join(deep, 'file'), 'x'.repeat(3000));
    writeFileSync(join(deep, 'f'.repeat(40)), '');
    linkSync(join(deep, 'file'), join(deep, 'same'));
    symlinkSync('/etc', join(deep, 'link'));
    for (const base of ['wéb', '.']) {
      const archive = execFileSync('tar', ['-C', folder, `--format=${format}`, '-cf', '-', '--', base]);
      expect((await check(archive, base)).equals(archive)).toBe(true);
    }
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test.each(['link', 'hardLink'] as const)('a %s passes wherever the header cuts its name', async (type) => {
  const numbers = { mode: 0, uid: 0, gid: 0, size: 0, modifiedAt: 0, major: 0, minor: 0 };
  const file = { ...numbers, type: 'file', target: '' } as const;
  for (let length = 90; length < 110; length++) {
    const folder = 'web/'.padEnd(length, 'd');
    const archive = Buffer.concat([
      tarHeader({ ...file, name: `${folder}/`, type: 'folder' }),
      tarHeader({ ...file, name: `${folder}/a` }),
      tarHeader({ ...file, name: `${folder}/lib.1`, type, target: `${folder}/a` }),
      tarHeader({ ...file, name: `${folder}/z` }),
    ]);
    expect((await check(archive)).equals(archive)).toBe(true);
  }
});
