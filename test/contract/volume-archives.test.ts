/** The real tar on a node's volumes. Needs root. */

import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { gzipSync } from 'node:zlib';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { realClock } from '../../src/lib/real.ts';
import { stallLimitMs } from '../../src/lib/stall.ts';
import { VirtualClock } from '../../src/lib/testing/virtual-clock.ts';
import { Volumes } from '../../src/worker/storage/volumes.ts';
import { acl, setAttribute } from './attribute.ts';

let directory: string;
let source: Volumes;
let target: Volumes;
const { signal } = new AbortController();
const request = { name: 'data', taskId: 't', slot: 'db.1', at: 0, isAnonymous: false, labels: {} };
const use = (volumes: Volumes) => volumes.use({ ...request, target: '/d', copy: false, subpath: '' }, async () => {});
const bytesOf = (folder: string, script: string) =>
  execFileSync('sh', ['-ec', script], { cwd: join(directory, folder), maxBuffer: 1e8, stdio: 'pipe' });
const sh = (folder: string, script: string) => bytesOf(folder, script).toString();
const [original, copy] = ['a/data/_data', 'b/data/_data'];

async function exported({ isLive = false, parts = [] as Uint8Array[], onFirst = (): unknown => {} } = {}) {
  const write = async (bytes: Uint8Array) => void (parts.push(bytes) === 1 && (await onFirst()));
  await source.archives.export({ name: 'data', isLive, write, signal });
  return Buffer.concat(parts);
}

const imported = (archive: Buffer | Readable) =>
  target.archives.import({ name: 'data', labels: {}, input: Readable.from(archive), signal });

async function expectRefused(archive: Buffer, why: string | RegExp) {
  await expect(imported(archive)).rejects.toThrow(why);
  expect(await target.list(false)).toEqual([]);
  expect(sh('b', 'find . -mindepth 1 ! -name lost+found ! -name .imports')).toBe('');
}

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'tsc archive-'));
  sh('.', 'mkdir b; truncate -s 16M disk; mkfs.ext4 -q -I 256 disk; mount -o loop disk b');
  [source, target] = ['a', 'b'].map((name) => new Volumes({ directory: join(directory, name), clock: realClock }));
  await use(source);
});
afterEach(() => {
  sh('.', 'umount -l b');
  rmSync(directory, { recursive: true });
});

test.each([
  ['plain', (bytes: Buffer) => bytes],
  ['with gzip', gzipSync],
])('owners, modes, times, links, holes and attributes survive, %s', async (_, compress) => {
  sh(
    original,
    `mkdir -p deep/er; echo x > deep/er/file; ln deep/er/file hard; touch -d @1000.5 old; ln -s old near
     ln -s /etc/passwd out; ln -s ../../.. deep/up; mkfifo pipe; mknod null c 1 3; touch acl deep/own -- -rf "$(printf 'a\\nb\\377')"
     echo x > tool; echo end | dd of=sparse bs=1M seek=40 status=none; chown -h 1234:5678 . hard out tool; chmod 4750 hard; chmod 700 .
     ${setAttribute('hard', 'user.note', '00ff')}; ${setAttribute('acl', 'system.posix_acl_access', acl)}
     ${setAttribute('deep', 'system.posix_acl_default', acl)}
     ${setAttribute('tool', 'security.capability', '0100000200040000000000000000000000000000')}`,
  );
  await imported(compress(await exported()));
  expect(sh('.', `rsync -naHAXXci --delete --modify-window=-1 ${original}/ ${copy}/`)).toBe('');
  expect(Number(sh(copy, 'du -k sparse | cut -f1'))).toBeLessThan(100);
});

test('an archive that is cut at any block leaves nothing, also after a file of zeros', async () => {
  const archive = bytesOf(original, 'head -c 1024 /dev/zero > a; echo x > b; tar -cb1 a b');
  for (let end = 0; end < archive.length; end += 512) await expectRefused(archive.subarray(0, end), /cut off|no tar/);
  await expectRefused(archive.subarray(0, 1600), 'cut off');
  await expectRefused(gzipSync(archive).subarray(0, -4), 'gzip');
  await expectRefused(Buffer.from('text\n'.repeat(500)), 'no tar archive');
  await imported(archive);
  expect(sh(copy, 'ls')).toBe('a\nb\n');
});

test('an archive with a damaged header, or with files behind its end, leaves nothing', async () => {
  const archive = bytesOf(original, 'touch a b; seq 9999 > c; tar -c a b c');
  await expectRefused(Buffer.from(archive).fill(1, 512, 520), 'cut off or damaged');
  await expectRefused(Buffer.from(archive).fill(0, 512, 1536), 'data follows the end');
  await expectRefused(Buffer.concat([archive, archive]), 'data follows the end');
  await imported(Buffer.concat([archive, Buffer.alloc(1e5)]));
  expect(sh(copy, 'ls')).toBe('a\nb\nc\n');
});

test('names and links that lead out of the volume write nothing there', async () => {
  sh('.', `mkdir outside; echo new > file; ln -s "$PWD/outside" link`);
  await expectRefused(bytesOf('.', `tar -cP --transform 's,^,../,' file`), "'..'");
  await expectRefused(bytesOf('.', `tar -c --transform 's,^file,link/file,' link file`), 'link/file');
  await imported(bytesOf('.', `tar -cP --transform "s,^,$PWD/outside/," file`));
  expect(sh('outside', 'ls')).toBe('');
});

test('an archive that is too large for the disk leaves nothing', async () => {
  sh(original, 'head -c 20M /dev/urandom > big');
  await expectRefused(await exported(), 'too full');
});

test('a volume on a full disk can be exported', async () => {
  source = target;
  await use(source);
  sh(copy, 'cat /dev/zero > big || true');
  expect((await exported()).length).toBeGreaterThan(1e7);
});

test('only an empty volume that no task has takes an import', async () => {
  const archive = bytesOf(original, 'touch a; tar -c a');
  await use(target);
  await expect(imported(archive)).rejects.toThrow('in use');
  await target.release('t');
  await imported(archive);
  await expect(imported(archive)).rejects.toThrow('not empty');
});

test('a task waits for an import, and does not start if that fails', async () => {
  const archive = bytesOf(original, 'touch a; tar -c a');
  for (const [end, status] of [
    [512, 'rejected'],
    [archive.length, 'fulfilled'],
  ]) {
    const input = new PassThrough();
    const done = imported(input);
    await expect.poll(() => target.list(false)).toMatchObject([{ name: 'data' }]);
    await expect(target.remove('data')).rejects.toThrow('under way');
    const used = use(target).then(() => sh(copy, status === 'fulfilled' ? 'ls a' : 'true'));
    input.end(archive.subarray(0, end));
    expect(await Promise.allSettled([done, used])).toMatchObject([{ status }, { status }]);
  }
});

test('a file that changes fails an export unless it is live, and what was sent cannot be imported', async () => {
  await source.release('t');
  sh(original, 'head -c 4M /dev/urandom > big');
  const [parts, onFirst] = [[], () => sh(original, 'echo more >> big')];
  await expect(exported({ parts, onFirst })).rejects.toThrow('changed');
  await expectRefused(Buffer.concat(parts), 'cut off');
  await imported(await exported({ isLive: true, onFirst }));
});

test('the archive shows the moment of the pause, which ends before the first byte is sent', async () => {
  const steps: string[] = [];
  const pause = async (_ids, _failure, work) => {
    sh(original, 'echo two > file; touch -d @1000 file');
    await work();
    steps.push('resumed');
    sh(original, 'echo three > file');
  };
  source = new Volumes({ directory: join(directory, 'a'), clock: realClock, pause });
  await use(source);
  sh(original, 'echo one > file; touch -d @1000 file; head -c 1M /dev/zero > zeros');
  const archive = await exported({ onFirst: () => steps.push('sending') });
  await imported(archive);
  expect([steps, sh(copy, 'cat file')]).toEqual([['resumed', 'sending'], 'two\n']);
  expect(archive.includes('GNU.sparse')).toBe(false);
  expect(sh('a', 'ls -A .imports; ls -d data/*/')).toBe('data/_data/\n');
});

test('an export whose disk hangs fails, and its tasks go on', async () => {
  const clock = new VirtualClock();
  let state = 'running';
  const pause = async (_ids, _failure, work) => {
    sh('.', 'mountpoint -q b; fsfreeze --freeze b');
    state = 'paused';
    await work().finally(() => (state = 'resumed'));
  };
  source = new Volumes({ directory: join(directory, 'b'), clock, pause });
  await use(source);
  const parts = [];
  const outcome = exported({ parts }).catch(String);
  await expect.poll(() => state).toBe('paused');
  try {
    await clock.advance(stallLimitMs);
    expect(await outcome).toContain('no progress for 10 minutes');
    await expect.poll(() => state).toBe('resumed');
  } finally {
    sh('.', 'fsfreeze --unfreeze b');
  }
  await vi.waitFor(() => source.archives.refuseBusy('data'), 100_000);
  expect([parts, sh('b', 'ls -A .imports')]).toEqual([[], '']);
});

test('an old copy can be exported, and a partial one cannot', async () => {
  sh(original, 'touch saved');
  await source.release('t');
  await source.moves.mark('data', { state: 'old', moveId: 'm' });
  expect((await exported()).includes('./saved')).toBe(true);
  await source.moves.mark('data', { state: 'partial', moveId: 'm' });
  await expect(exported()).rejects.toThrow('partial copy');
});
