/** The real rsync between the volumes of two nodes. Needs root. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { realClock } from '../../src/lib/real.ts';
import { Volumes } from '../../src/worker/storage/volumes.ts';

let directory: string;
let source: Volumes;
let target: Volumes;
const request = { name: 'data', taskId: 't', slot: 'db.1', at: 0, isAnonymous: false, labels: { a: 'b' } };
const use = (volumes: Volumes) => volumes.use({ ...request, target: '/d', copy: false, subpath: '' }, async () => {});
const sh = (folder: string, script: string) =>
  execFileSync('sh', ['-ec', script], { cwd: join(directory, folder), encoding: 'utf8' });
const [original, copy] = ['a/data/_data', 'b/data/_data'];
/** Another program's view of everything that has to survive. */
const archive = `tar -c --sort=name --numeric-owner --xattrs --xattrs-include='*' --pax-option=delete=atime,delete=ctime . | sha256sum`;
const setAttribute = (file: string, name: string, hex: string) =>
  `perl -e '@a = ("${file}", "${name}", pack "H*", "${hex}"); syscall(${process.arch === 'x64' ? 188 : 5}, @a, length $a[2], 0) == 0 or die $!'`;

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'tsc move-'));
  sh('.', 'mkdir b; truncate -s 64M disk; mkfs.ext4 -q -I 256 disk; mount -o loop disk b');
  [source, target] = ['a', 'b'].map((name) => new Volumes({ directory: join(directory, name), clock: realClock }));
  await use(source);
  await target.moves.create(await source.moves.facts('data', true), { state: 'partial', moveId: 'm' });
});
afterEach(() => {
  sh('.', 'umount -l b');
  rmSync(directory, { recursive: true });
});

/** Returns both digests. */
async function pass(isFinal: boolean, onBytes = (_bytes: Uint8Array, _cut: () => void) => {}) {
  const [there, back] = [new PassThrough(), new PassThrough()];
  const ended = new AbortController();
  const ends = [source, target].map((volumes) => {
    const [input, output] = volumes === source ? [back, there] : [there, back];
    const write = async (bytes: Uint8Array) => {
      onBytes(bytes, () => ended.abort());
      void (bytes.length === 0 ? output.end() : output.write(bytes));
    };
    return volumes.moves.transfer({
      name: 'data',
      sends: volumes === source,
      isFinal,
      changes: 'sinceLastPass',
      input,
      write,
      signal: ended.signal,
    });
  });
  return Promise.all(ends).finally(() => (ended.abort(), Promise.allSettled(ends)));
}

async function expectEqualCopies() {
  const [sent, received] = await pass(true);
  expect(sent).toMatch(/^[0-9a-f]{64}/);
  expect(received).toBe(sent);
  expect(sh(copy, archive)).toBe(sh(original, archive));
}

test('owners, modes, times, links, holes and attributes survive, and so do the last changes', async () => {
  const acl = '0200000001000600ffffffff020004003930000004000400ffffffff10000400ffffffff20000400ffffffff';
  sh(
    original,
    `mkdir -p deep/er; echo one > same; touch -d @1000.5 same; echo x > deep/er/file; ln deep/er/file hard
     ln -s /etc/passwd out; ln -s ../../.. up; mkfifo pipe; mknod null c 1 3; touch gone acl tool -- -rf "$(printf 'a\\nb\\377')"
     echo end | dd of=sparse bs=1M seek=20 status=none; chown -h 1234:5678 . hard out; chmod 4750 hard; chmod 700 .
     ${setAttribute('hard', 'user.note', '00ff')}; ${setAttribute('acl', 'system.posix_acl_access', acl)}
     ${setAttribute('tool', 'security.capability', '0100000200040000000000000000000000000000')}`,
  );
  await pass(false);
  sh(original, 'echo two > same; touch -d @1000.5 same; rm gone; echo more >> sparse; ln same deep/link');
  await expectEqualCopies();
  expect(sh(copy, 'cat same')).toBe('two\n');
  expect(Number(sh(copy, 'du -k sparse | cut -f1'))).toBeLessThan(100);
});

test('folders that turn into links lead neither end out of the volume', async () => {
  sh('.', 'mkdir outside; for n in $(seq 200); do echo SECRET > outside/$n; done');
  sh(
    original,
    `mkdir folder; for n in $(seq 200); do echo inside > folder/$n; done; ln -s '${directory}/outside' link`,
  );
  const before = sh('outside', archive);
  const swap =
    'while (1) { for (qw(folder link)) { rename $_, "x"; select undef, undef, undef, 0.002; rename "x", $_ } }';
  const writer = spawn('perl', ['-e', swap], { cwd: join(directory, original) });
  const seen: Uint8Array[] = [];
  try {
    for (let round = 0; round < 6; round++) await pass(false, (bytes) => void seen.push(bytes));
  } finally {
    writer.kill();
    await once(writer, 'exit');
  }
  expect(Buffer.concat(seen).includes('SECRET')).toBe(false);
  sh(original, `rm -rf x; ln -s '${directory}/outside' x`);
  await pass(false);
  sh(original, 'rm x; mkdir x; echo new > x/1');
  await expectEqualCopies();
  expect(sh('outside', archive)).toBe(before);
});

test('a pass that is cut fails, and the next one completes it', async () => {
  sh(original, 'head -c 10M /dev/urandom > big');
  let count = 0;
  await expect(pass(false, (bytes, cut) => void ((count += bytes.length) > 3e6 && cut()))).rejects.toThrow('abort');
  await expectEqualCopies();
});

test('a target without room says so, before the copy and during it', async () => {
  sh(original, 'head -c 80M /dev/urandom > big');
  await expect(pass(false)).rejects.toThrow(/too full|No space left/);
  await target.remove('data', 'm');
  const facts = await source.moves.facts('data', true);
  await expect(target.moves.create(facts, { state: 'partial', moveId: 'n' })).rejects.toThrow('too full');
});

test.each([
  ['blocks', 'cat /dev/zero >big'],
  ['inodes', 'n=0; while true >$((n += 1)); do :; done'],
])('a volume leaves a disk of its own that has no %s left', async (_, fill) => {
  sh('.', 'truncate -s 16M own; mkfs.ext4 -q -m 0 -I 256 -N 64 own; mount -o loop own a/data');
  try {
    await use(source);
    await source.release('t');
    sh(original, `echo precious >file; sync -f .; (${fill}) 2>/dev/null || true`);
    await pass(false);
    await source.moves.mark('data', { state: 'old', moveId: 'm' });
    sh(original, `(cat /dev/zero >>file) 2>/dev/null || true`);
    await expectEqualCopies();
    expect(await source.list(false)).toMatchObject([{ mark: { state: 'old' } }]);
  } finally {
    sh('.', 'umount -l a/data');
  }
});

test('the largest volumes of a disk are found, without those of another disk or of no weight', async () => {
  for (const name of ['one', 'two', 'three', 'four', 'tiny', 'apart']) sh('b', `mkdir -p ${name}/_data`);
  sh('b', 'n=0; for name in one two three four; do head -c $((n += 1))M /dev/zero >$name/_data/file; done');
  sh('b/apart', 'mount -t tmpfs -o size=16m none _data; head -c 9M /dev/zero >_data/file');
  const find = async (path: string) =>
    (await target.findLargest(join(directory, path))).map(({ name, bytes }) => `${name} ${bytes >> 20}`);
  expect(await find('b')).toEqual(['four 4', 'three 3', 'two 2']);
  sh('b', 'rm -r two three four');
  expect([await find('b'), await find('a')]).toEqual([['one 1'], []]);
});

test('an old copy stays until the one that moves back is real', async () => {
  const moveBack = async (moveId: string) => {
    await target.moves.create(await source.moves.facts('data', true), { state: 'partial', moveId, replaces: 'm' });
    await pass(true);
  };
  sh(original, 'echo old > file');
  await pass(true);
  await target.moves.mark('data', { state: 'old', moveId: 'm' });
  sh(original, 'echo new > file; chown 12:34 .');
  await moveBack('failed');
  await target.remove('data', 'failed', true);
  expect(await target.list(false)).toMatchObject([{ mark: { state: 'old', moveId: 'm' } }]);
  await moveBack('next');
  expect(sh(copy, 'cat file')).toBe('old\n');
  await target.moves.mark('data', undefined);
  expect(sh(copy, archive)).toBe(sh(original, archive));
  await expect.poll(() => sh('b/data', 'ls -d */')).toBe('_data/\n');
});

test('a volume with a mount inside is refused', async () => {
  sh(original, 'mkdir inner; mount -t tmpfs none inner');
  await expect(pass(false).finally(() => sh(original, 'umount inner'))).rejects.toThrow('inner is mounted');
});

test('no task uses a marked copy, and no copy in use is marked or overwritten', async () => {
  const mark = { state: 'old', moveId: 'm' } as const;
  await expect(use(target)).rejects.toThrow('partial copy');
  await expect(source.moves.mark('data', mark)).rejects.toThrow('in use');
  await expect(source.moves.create(await source.moves.facts('data', false), mark)).rejects.toThrow('other files');
  await source.release('t');
  await source.moves.mark('data', mark);
  await expect(use(new Volumes({ directory: join(directory, 'a'), clock: realClock }))).rejects.toThrow('old copy');
  await target.moves.mark('data', undefined);
  await expect(target.remove('data', 'm')).rejects.toThrow('a move has changed');
  await expect(source.remove('data')).rejects.toThrow('a move has changed');
  expect(await target.list(false)).toMatchObject([{ labels: { a: 'b' }, usedBy: 'db.1' }]);
});
