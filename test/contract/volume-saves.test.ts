/** A node's side of a backup, with the real rsync and tar on ext4. Needs root. */

import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { realClock } from '../../src/lib/real.ts';
import { settleMs } from '../../src/worker/storage/changed-files.ts';
import { Volumes } from '../../src/worker/storage/volumes.ts';
import { mapped } from './mapped.ts';

let directory: string;
let steps: string[];
const sh = (script: string, input?: Buffer) =>
  execFileSync('sh', ['-ec', script], { cwd: directory, encoding: 'utf8', input });
/** For the node, a file has settled after this time. */
const soonMs = 30;
const clock = { ...realClock, now: () => realClock.now() + settleMs - soonMs };
const request = { taskId: 't', slot: 'db.1', at: 0, isAnonymous: false, labels: {}, copy: false, subpath: '' };

/** A task uses `data` and `log`. `before` runs as the pause begins, and `after` as it ends. */
async function nodeWith({ before = async (_failure: AbortController) => {}, after = async () => {} } = {}) {
  const pause = async (ids, failure, work) => {
    steps.push(`pause ${ids}`);
    await before(failure);
    await work().finally(() => steps.push('resume'));
    await after();
  };
  const volumes = new Volumes({ directory: join(directory, 'disk'), clock, pause });
  for (const name of ['data', 'log']) await volumes.use({ ...request, name, target: `/${name}` }, async () => {});
  sh('echo nil | tee disk/data/_data/file >disk/log/_data/file');
  return volumes;
}

/** Returns the whole archives. */
async function saved({ archives }: Volumes, more = {}): Promise<Buffer[]> {
  const [whole, parts] = [[] as Buffer[], [] as Uint8Array[]];
  await archives.save({
    names: ['data', 'log'],
    isLive: false,
    pauseLimitMs: 3_600_000,
    signal: new AbortController().signal,
    onProgress() {},
    onCopied: (pausedMs) => void steps.push(pausedMs > 0 ? 'copied in a pause' : 'copied'),
    async write(bytes) {
      if (steps.at(-1) !== 'write') steps.push('write');
      if (bytes.length > 0) parts.push(bytes);
      else whole.push(Buffer.concat(parts.splice(0)));
    },
    ...more,
  });
  return whole;
}

const textsIn = (archives: Buffer[], files = './file') => archives.map((archive) => sh(`tar -xO ${files}`, archive));
const drafts = () => sh('ls -A disk/.imports');

beforeEach(() => {
  steps = [];
  directory = mkdtempSync(join(tmpdir(), 'tsc-saves-'));
  sh('mkdir disk; truncate -s 32M image; mkfs.ext4 -q -I 256 image; mount -o loop image disk');
});
afterEach(() => {
  sh('umount -l disk');
  rmSync(directory, { recursive: true });
});

test('the volumes of a task are of one pause, which ends before the first byte is sent', async () => {
  const write = (text: string) => async () => void sh(`echo ${text} | tee disk/data/_data/file >disk/log/_data/file`);
  const volumes = await nodeWith({ before: write('two'), after: write('end') });
  expect(textsIn(await saved(volumes))).toEqual(['two\n', 'two\n']);
  expect([steps, drafts()]).toEqual([['pause t', 'resume', 'copied in a pause', 'write'], '']);
});

test('the pause includes a task that uses only the last volume of the group', async () => {
  const volumes = await nodeWith();
  await volumes.use({ ...request, taskId: 'shipper', slot: 'ship.1', name: 'log', target: '/log' }, async () => {});
  await saved(volumes);
  expect(steps[0]).toBe('pause t,shipper');
});

test.each([
  ['nothing changes', ':', []],
  ['a file grows', 'echo more >>big', [['data', 1]]],
  ['a file shrinks', 'echo less >big', [['data', 1]]],
  // Some versions of tar count the folder above it, too.
  ['a folder is renamed', 'mv photos pictures', [['data', expect.toBeOneOf([1, 2])]]],
])('a live backup counts the files that it may not have whole if %s', async (_, change, expected) => {
  const volumes = await nodeWith();
  sh('cd disk/data/_data; head -c 8M /dev/urandom >big; mkdir photos; touch photos/one');
  const changes: unknown[] = [];
  let writes = 0;
  const write = async () => void (writes++ === 0 && sh(`cd disk/data/_data; ${change}`));
  await saved(volumes, { names: ['data'], isLive: true, write, onChanged: (...told) => changes.push(told) });
  expect(changes).toEqual(expected);
});

test.each(['backup', 'export'])('the copy for a running %s gives way when tasks need its room', async (kind) => {
  const volumes = await nodeWith();
  sh('head -c 4M /dev/urandom >disk/data/_data/big');
  let upload: Promise<void> | undefined;
  const fill = async () => {
    sh('fallocate -l $(($(df -B1K --output=avail disk | tail -1) - 500))K disk/data/_data/more');
    await expect.poll(drafts).toBe('');
  };
  const write = () => (upload ??= fill());
  const { signal } = new AbortController();
  const work =
    kind === 'backup'
      ? saved(volumes, { write })
      : volumes.archives.export({ name: 'data', isLive: false, write, signal });
  await expect(work).rejects.toThrow('too full');
  await upload;
  expect([steps[0], drafts()]).toEqual(['pause t', '']);
});

test('a mapped page that is written before, between and after the passes has its value of the pause', async () => {
  const volumes = await nodeWith({ before: () => busy('two'), after: () => busy('end') });
  sh('cp disk/data/_data/file disk/data/_data/rest');
  const [busy, resting] = ['file', 'rest'].map((name) => mapped(join(directory, 'disk/data/_data', name)));
  // A second write to a dirty page changes no time.
  for (const letters of ['nil', 'one']) await Promise.all([busy(letters), resting(letters)]);
  await sleep(2 * soonMs);
  const archives = await saved(volumes, { names: ['data'] });
  expect([textsIn(archives), textsIn(archives, './rest')]).toEqual([['two\n'], ['one\n']]);
});

test('a live volume is neither paused nor copied, so it needs no room', async () => {
  const volumes = await nodeWith();
  sh('head -c 18M /dev/zero >disk/data/_data/big');
  await expect(saved(volumes)).rejects.toThrow('too full');
  expect([steps, drafts()]).toEqual([[], '']);
  expect(textsIn(await saved(volumes, { names: ['data'], isLive: true }))).toEqual(['nil\n']);
  expect(steps).toEqual(['copied', 'write']);
});

test('a pause ends at its limit, sends nothing, and leaves no copy', async () => {
  const volumes = await nodeWith({ before: () => sleep(20) });
  await expect(saved(volumes, { pauseLimitMs: 1 })).rejects.toThrow('limit of 1ms: raise it with');
  expect([steps, drafts()]).toEqual([['pause t', 'resume'], '']);
  expect(await saved(volumes)).toHaveLength(2);
});

test('a task that has to stop in the pause fails the backup', async () => {
  const volumes = await nodeWith({ before: async (failure) => failure.abort(new Error('the task stops')) });
  await expect(saved(volumes)).rejects.toThrow('the task stops');
  expect([steps, drafts()]).toEqual([['pause t', 'resume'], '']);
});

test('a volume whose files are gone is not saved as an empty one', async () => {
  const volumes = await nodeWith();
  sh('rm -r disk/log/_data');
  await expect(saved(volumes)).rejects.toThrow('no such local volume');
  expect(steps).toEqual([]);
});
