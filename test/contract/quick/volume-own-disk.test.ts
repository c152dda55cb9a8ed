/** A volume whose folder is a mounted disk, with the real rsync and tar. Needs root. */

import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { realClock } from '../../../src/lib/real.ts';
import { Progress } from '../../../src/manager/backups/context.ts';
import { refuseUnfitTarget } from '../../../src/manager/backups/target-check.ts';
import { decodeNodeFrame } from '../../../src/rpc/codec.ts';
import { replyTo } from '../../../src/worker/agent/node-requests.ts';
import { Volumes } from '../../../src/worker/storage/volumes.ts';

/** Runs before each rename. A promise that never settles stands for a daemon that has died. */
const hooks = vi.hoisted(() => ({ rename: (_from: string, _to: string): unknown => {} }));
vi.mock('node:fs/promises', async (original) => {
  const fs = await original<typeof import('node:fs/promises')>();
  return { ...fs, rename: async (from: string, to: string) => (await hooks.rename(from, to), fs.rename(from, to)) };
});

let root: string;
let volumes: Volumes;
const { signal } = new AbortController();
const bytesOf = (script: string, input?: Buffer) =>
  execFileSync('sh', ['-ec', script], { cwd: root, maxBuffer: 1e8, stdio: 'pipe', input });
const sh = (script: string, input?: Buffer) => bytesOf(script, input).toString();
const started = () => new Volumes({ directory: join(root, 'volumes'), clock: realClock });
const mount = {
  taskId: 't',
  slot: 'db.1',
  at: 0,
  isAnonymous: false,
  labels: {},
  target: '/d',
  copy: false,
  subpath: '',
};
const use = (name: string) => volumes.use({ ...mount, name }, async () => {});
const names = async () => (await volumes.list(false)).map(({ name }) => name);
const drafts = () => sh("find volumes -path '*/.imports/*'");
const rowsOf = (name: string) => sh(`cat volumes/${name}/_data/rows`);
const ask = async (name = 'data') => (await replyTo({ kind: 'checkImport', name }, { volumes })).target;
/** Each of the two versions is larger than the disk of the other volumes. */
const fill = (folder: string, text: string) => `echo ${text} >${folder}/rows; head -c 3M /dev/urandom >${folder}/big`;
const newFiles = () => bytesOf(`mkdir -p new; ${fill('new', 'new')}; tar -cC new .`);
const replace = (archive: Buffer | Readable = newFiles(), name = 'data') =>
  volumes.archives.import({ name, labels: {}, input: Readable.from(archive), replaces: true, signal });

async function exported(name: string): Promise<Buffer> {
  const parts: Uint8Array[] = [];
  await volumes.archives.export({ name, isLive: false, write: async (bytes) => void parts.push(bytes), signal });
  return Buffer.concat(parts);
}

async function saved(names: string[], onCopied = () => {}): Promise<Buffer[]> {
  const [whole, parts] = [[] as Buffer[], [] as Uint8Array[]];
  const write = async (bytes: Uint8Array) =>
    void (bytes.length > 0 ? parts.push(bytes) : whole.push(Buffer.concat(parts.splice(0))));
  await volumes.archives.save({ names, isLive: false, pauseLimitMs: 3e6, signal, write, onCopied, onProgress() {} });
  return whole;
}

beforeEach(async () => {
  root = mkdtempSync(join(tmpdir(), 'tsc own-'));
  sh(`mkdir volumes; mount -t tmpfs -o size=2M small volumes; mkdir volumes/data
      truncate -s 24M disk; mkfs.ext4 -q -I 256 disk; mount -o loop disk volumes/data`);
  volumes = started();
  for (const name of ['data', 'log']) await use(name);
  await volumes.release('t');
  sh(`${fill('volumes/data/_data', 'old')}; echo old >volumes/log/_data/rows`);
});
afterEach(() => {
  hooks.rename = () => {};
  sh('umount -l volumes');
  rmSync(root, { recursive: true });
});

test('a backup and an export copy each volume on its own disk', async () => {
  const copies: string[] = [];
  const look = () => void copies.push(sh("find volumes -path '*/.imports/*/rows' | sed 's,/.imports/[^/]*,,' | sort"));
  const archives = await saved(['data', 'log'], look);
  expect(archives.map((archive) => sh('tar -xO ./rows', archive))).toEqual(['old\n', 'old\n']);
  await use('data');
  const write = async () => void (copies.length === 1 && look());
  await volumes.archives.export({ name: 'data', isLive: false, write, signal });
  const own = 'volumes/data/data/_data/rows\n';
  expect([copies, drafts()]).toEqual([[`${own}volumes/log/_data/rows\n`, own], '']);
});

test('a disk that is more than half full is still saved, by way of the other disk', async () => {
  sh('mount -o remount,size=64M volumes; head -c 10M /dev/urandom >volumes/data/_data/more');
  const [archive] = await saved(['data']);
  expect([sh('tar -xO ./rows', archive), drafts()]).toEqual(['old\n', '']);
});

test('the files that an import replaces stay on the disk, as an old copy like any other', async () => {
  await replace();
  const [data, old] = await volumes.list(true);
  expect(old).toMatchObject({ name: expect.stringMatching(/^data\.old-/), mark: { state: 'old', of: 'data' } });
  expect([data, old].map(({ sizeBytes }) => Math.floor(sizeBytes / 2 ** 20))).toEqual([3, 3]);
  expect([rowsOf('data'), sh('tar -xO ./rows', await exported(old.name))]).toEqual(['new\n', 'old\n']);
  expect(sh('tar -t | sort', (await saved(['data']))[0])).toBe('./\n./big\n./rows\n');
  await expect(use(old.name)).rejects.toThrow('an old copy of "data"');
  expect(await volumes.remove(old.name, 'import')).toBe(true);
  expect([await names(), sh("find volumes -name '*.old-*'"), rowsOf('data')]).toEqual([['data', 'log'], '', 'new\n']);
});

test('a new disk takes an import', async () => {
  sh('rm -r volumes/data/*');
  await replace();
  expect([await names(), rowsOf('data')]).toEqual([['data', 'log'], 'new\n']);
});

test('old copies leave with their disk, and return with it', async () => {
  await replace();
  const [, old] = await names();
  expect([await volumes.remove('data'), await volumes.remove(old, 'import')]).toEqual([true, true]);
  expect(sh('ls volumes')).toBe('log\n');
  sh('mkdir volumes/data; mount -o loop disk volumes/data');
  volumes = started();
  expect([await names(), rowsOf(old)]).toEqual([['data', old, 'log'], 'old\n']);
});

test('an archive that does not fit leaves the volume as it was', async () => {
  await expect(replace(bytesOf('head -c 20M /dev/urandom >huge; tar -c huge'))).rejects.toThrow('too full');
  expect([await names(), rowsOf('data'), drafts()]).toEqual([['data', 'log'], 'old\n', '']);
});

test.each(['data', 'log'])('a daemon that dies at any rename leaves %s its old or its new files', async (name) => {
  const archive = bytesOf('echo new >rows; tar -c rows');
  const outcomes: string[] = [];
  for (let survived = 0; outcomes.at(-1) !== 'new\n'; survived++) {
    let renames = 0;
    const died = new Promise((resolve) => {
      hooks.rename = () => renames++ === survived && (resolve(true), new Promise(() => {}));
    });
    await Promise.race([died, replace(archive, name)]);
    volumes = started();
    const copies = (await names()).filter((one) => one.startsWith(name));
    outcomes.push(rowsOf(name));
    expect(copies.map(rowsOf)).toEqual(rowsOf(name) === 'new\n' ? ['new\n', 'old\n'] : ['old\n']);
    await expect.poll(drafts).toBe('');
  }
  // The note, the mark and the record of the old copy, and the two folders.
  expect(outcomes).toEqual([...Array(5).fill('old\n'), 'new\n']);
});

test('a disk that is mounted after such a start gives its task the old files', async () => {
  const died = new Promise((resolve) => {
    hooks.rename = (from) => /\.imports.*_data$/.test(from) && (resolve(true), new Promise(() => {}));
  });
  await Promise.race([died, replace()]);
  sh('umount volumes/data');
  volumes = started();
  expect(await names()).toEqual(['log']);
  sh('mount -o loop disk volumes/data');
  await use('data');
  expect([await names(), rowsOf('data')]).toEqual([['data', 'log'], 'old\n']);
  await saved(['data']);
  expect(drafts()).toBe('');
});

test('a swap that fails halfway is undone at once', async () => {
  hooks.rename = (from) => /\.imports.*_data$/.test(from) && Promise.reject(new Error('the disk fails'));
  await expect(replace()).rejects.toThrow('the disk fails');
  expect([rowsOf('data'), await names(), drafts()]).toEqual(['old\n', ['data', 'log'], '']);
});

test("the node tells the room on the volume's disk beforehand, also while a task uses it", async () => {
  await use('data');
  sh('sync -f volumes/data');
  const [own, other] = [(await ask()).room, (await ask('new')).room];
  expect([own.path, other.path]).toEqual([join(root, 'volumes/data'), join(root, 'volumes')]);
  expect(own.freeBytes).toBe(Number(sh('df -B1 --output=avail volumes/data | tail -1')));
  expect(other.reserveBytes).toBe(Math.ceil(2 ** 21 / 20));
});

test('the leader refuses a backup by the size of its files, not by its headers or holes', async () => {
  const ask = async (_id, request) => {
    const message = { kind: 'reply', reply: await replyTo(request, { volumes }) };
    return decodeNodeFrame({ kind: 'message', message }).message.reply;
  };
  const check = (archive: Buffer) => {
    const work = { ask, repository: { read: () => [archive] }, progress: new Progress('id') };
    return refuseUnfitTarget(work, { volume: 'log', bytes: archive.length }, { id: 'n1' });
  };
  sh('cd volumes/data/_data; echo end | dd of=sparse bs=1M seek=40 status=none; seq 1500 | xargs touch');
  await expect(check(await exported('data'))).rejects.toThrow('too full');
  sh('rm volumes/data/_data/big');
  const archive = await exported('data');
  expect(archive.length).toBeGreaterThan(2 ** 21);
  await check(archive);
  await replace(archive, 'log');
  expect(sh('ls volumes/log/_data | wc -l')).toBe('1502\n');
});

test('it tells no room while a draft takes some', async () => {
  const input = new PassThrough();
  const done = replace(input, 'log');
  expect(await ask()).toEqual({});
  input.end(bytesOf('touch a; tar -c a'));
  await done;
});

test.each(['_data', '_data/deep'])('a mount at %s is refused, also beforehand', async (path) => {
  sh(`mkdir volumes/data/_data/deep; mount -t tmpfs inner volumes/data/${path}`);
  const why = `volumes/data/${path} is mounted: unmount it first`;
  expect(await ask()).toEqual({ refusal: expect.stringContaining(why) });
  await expect(replace()).rejects.toThrow(why);
});
