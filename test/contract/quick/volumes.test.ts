/**
 * Volumes on the real kernel: binds, memory, ext4 on a loop device, and a file system that never
 * answers. Needs root.
 */

import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeEach, describe, expect, test } from 'vitest';
import type { Clock } from '../../../src/lib/clock.ts';
import { realClock } from '../../../src/lib/real.ts';
import { stagingName } from '../../../src/worker/storage/copy-up.ts';
import { listMountsIn, mountTable } from '../../../src/worker/storage/mount-table.ts';
import { type VolumeRequest, Volumes } from '../../../src/worker/storage/volumes.ts';
import { embed } from '../../../src/worker/system/embedded.ts';
import { memoryFolderName } from '../../../src/worker/system/memory-folder.ts';

const directory = mkdtempSync(join(tmpdir(), 'tsc-volumes-'));
/** Programs that hang are given up a hundred times sooner. */
const hasty = { ...realClock, timer: (delayMs: number, run: () => void) => realClock.timer(delayMs / 100, run) };
let volumes: Volumes;
let number = 0;

beforeEach(() => {
  number += 1;
  volumes = volumesWith(realClock);
});
afterAll(async () => {
  expect(await volumesMounted()).toEqual([]);
  rmSync(directory, { recursive: true });
});

/** A new agent on the same folder. */
const volumesWith = (clock: Clock) => new Volumes({ directory: join(directory, `${number}`), clock });
const request = (name: string, taskId: string, more: Partial<VolumeRequest> = {}): VolumeRequest => ({
  name,
  taskId,
  slot: 'web.1',
  at: 0,
  isAnonymous: false,
  labels: {},
  fileSystem: undefined,
  target: '/data',
  copy: false,
  subpath: '',
  ...more,
});
const noImage = async () => {};
/** What these tests have left under /run. */
async function volumesMounted() {
  const own = Array.from({ length: number }, (_, at) => `/run/${memoryFolderName(join(directory, `${at + 1}`))}`);
  const table = await mountTable();
  return own.flatMap((folder) => listMountsIn(folder, table));
}
const isMounted = async (path: string) => listMountsIn(path, await mountTable()).length > 0;

/** A folder with one file, as an image has it. */
function imageWith(file: string) {
  const image = mkdtempSync(join(directory, 'image-'));
  mkdirSync(join(image, 'data'), { mode: 0o750 });
  writeFileSync(join(image, 'data', file), 'seed');
  return (work: (root: string) => Promise<void>) => work(image);
}

describe('a volume with options', () => {
  const memory = { type: 'tmpfs', device: 'tmpfs', options: 'size=1m,mode=700' };

  test('is mounted once for all tasks of the node, and goes with the last of them', async () => {
    const path = await volumes.use(request('cache', 'one', { fileSystem: memory }), noImage);
    writeFileSync(join(path, 'x'), 'shared');
    expect(await volumes.use(request('cache', 'two', { fileSystem: memory }), noImage)).toBe(path);
    await volumes.release('one');
    const later = volumesWith(realClock); // the agent was started again
    // A task that only names the volume gets the same.
    expect(await later.use(request('cache', 'three'), noImage)).toBe(path);
    await later.release('two');
    expect(readFileSync(join(path, 'x'), 'utf8')).toBe('shared');
    await later.release('three');
    expect([existsSync(path), await isMounted(path)]).toEqual([false, false]);
  });

  test('that were changed is another mount: a new task does not get the old one', async () => {
    const path = await volumes.use(request('cache', 'old', { fileSystem: memory }), noImage);
    const fileSystem = { ...memory, options: 'size=2m' };
    expect(await volumes.use(request('cache', 'new', { fileSystem }), noImage)).not.toBe(path);
    for (const task of ['old', 'new']) await volumes.release(task);
  });

  test('is refused where the volume has files of its own', async () => {
    const path = await volumes.use(request('data', 'one'), noImage);
    const attempt = () => volumes.use(request('data', 'two', { fileSystem: memory }), noImage);
    writeFileSync(join(path, 'x'), '');
    await expect(attempt()).rejects.toThrow(
      'volume "data" has files of its own on this node, and the service asks for another file system (type=tmpfs, device=tmpfs, o=size=1m,mode=700): use another name, or remove the volume, which deletes these files',
    );
    rmSync(join(path, 'x'));
    expect(await attempt()).not.toBe(path);
    await volumes.release('two');
  });

  test('is refused once it is defined without them', async () => {
    await volumes.use(request('data', 'one', { fileSystem: memory }), noImage);
    await volumes.release('one');
    const attempt = volumes.use(request('data', 'two', { isDeclared: true }), noImage);
    await expect(attempt).rejects.toThrow(/exists with type=tmpfs.* now defined without options/);
  });

  test('can be a disk: ext4 on a loop device', async () => {
    const disk = join(directory, 'disk');
    execFileSync('sh', ['-c', `truncate -s 8M ${disk} && mkfs.ext4 -q ${disk}`]);
    const fileSystem = { type: 'ext4', device: disk, options: 'loop,noatime' };
    const path = await volumes.use(request('disk', 'one', { fileSystem }), noImage);
    writeFileSync(join(path, 'x'), 'kept');
    await volumes.release('one');
    const again = await volumes.use(request('disk', 'two', { fileSystem }), noImage);
    expect(readFileSync(join(again, 'x'), 'utf8')).toBe('kept');
    await volumes.release('two');
  });

  test('can have options and a device of over 255 bytes', async () => {
    const folders = ['a', 'b'].map((letter) => join(directory, letter.repeat(200)));
    for (const [at, folder] of folders.entries()) {
      mkdirSync(folder);
      writeFileSync(join(folder, `file-${at}`), '');
    }
    const fileSystem = { type: 'overlay', device: 'x'.repeat(300), options: `lowerdir=${folders.join(':')}` };
    const path = await volumes.use(request('layers', 'one', { fileSystem }), noImage);
    expect(readdirSync(path).sort()).toEqual(['file-0', 'file-1']);
    await volumes.release('one');
  });

  test.each([
    ['none', 'bind', '/no/such', /special device \/no\/such does not exist$/],
    ['tmpfs', 'nosuch=1', 'tmpfs', /bad option.*: the log of the kernel \(dmesg\) names the option$/],
    ['nosuchfs', '', 'x', /unknown filesystem type 'nosuchfs': the kernel of this node lacks it/],
    ['nfs', 'addr=no.such.invalid', ':/srv', /no address for no.such.invalid: this node's own DNS is asked/],
  ])('says what is wrong: %s with %s', async (type, options, device, text) => {
    const attempt = volumes.use(request('bad', 'one', { fileSystem: { type, options, device } }), noImage);
    await expect(attempt).rejects.toThrow(text);
    await volumes.release('one');
  });

  test('never shows its password', async () => {
    const fileSystem = { type: 'none', device: '/no/such', options: 'bind,password=s3cret' };
    const error = await volumes.use(request('bad', 'one', { fileSystem }), noImage).catch(String);
    expect(error).toContain('password=********');
    expect(error).not.toContain('s3cret');
    await volumes.release('one');
  });
});

describe('an empty volume is filled from the image', () => {
  const memory = { type: 'tmpfs', device: 'tmpfs', options: '' };

  test.each([undefined, memory])('also when it is not new: %o', async (fileSystem) => {
    const first = await volumes.use(request('seeded', 'one', { fileSystem }), noImage);
    const again = { fileSystem, copy: true };
    expect(await volumes.use(request('seeded', 'two', again), imageWith('seed'))).toBe(first);
    expect((await stat(first)).mode & 0o777).toBe(0o750);
    await volumes.use(request('seeded', 'three', again), imageWith('other'));
    expect([existsSync(join(first, 'seed')), existsSync(join(first, 'other'))]).toEqual([true, false]);
    for (const task of ['one', 'two', 'three']) await volumes.release(task);
  });
});

describe('copy-up', () => {
  const copying = request('data', 'two', { copy: true });

  test('leaves files alone that were restored by hand', async () => {
    const data = join(directory, `${number}/data/_data`);
    mkdirSync(data, { recursive: true });
    writeFileSync(join(data, 'seed'), 'restored');
    expect(await volumes.use(copying, imageWith('seed'))).toBe(data);
    expect(readFileSync(join(data, 'seed'), 'utf8')).toBe('restored');
  });

  test('starts again after it was interrupted', async () => {
    const interrupted = volumes.use(copying, async (work) => {
      await imageWith('half')(work);
      throw new Error('interrupted');
    });
    await expect(interrupted).rejects.toThrow('interrupted');
    expect(readdirSync(await volumes.use(copying, imageWith('seed')))).toEqual(['seed']);
  });

  test.each([false, true])('goes on in a volume that exists, after a kill in mid-file (bound: %s)', async (isBound) => {
    const device = mkdtempSync(join(directory, 'share-'));
    const own = { ...copying, fileSystem: isBound ? { type: 'none', device, options: 'bind' } : undefined };
    const data = await volumes.use({ ...own, copy: false }, noImage);
    const programs = mkdtempSync(join(directory, 'bin-'));
    writeFileSync(join(programs, 'cp'), '#!/bin/sh\ntouch "$4/seed"; kill -9 $PPID\n', { mode: 0o755 });
    const { text } = embed('src/worker/storage/embedded/copy-up.sh');
    const args = ['--mount', 'sh', '-c', text, 'sh', programs, data, '0:0', '755', join(data, stagingName)];
    expect(() => execFileSync('unshare', args, { env: { PATH: `${programs}:${process.env['PATH']}` } })).toThrow();
    expect(readdirSync(data)).toEqual([stagingName]);
    await volumes.use(own, imageWith('seed'));
    expect([readdirSync(data), readFileSync(join(data, 'seed'), 'utf8')]).toEqual([['seed'], 'seed']);
    await volumes.release('two');
  });

  test('has the files on the disk when it returns, so that a power cut leaves none empty', async () => {
    const [disk, copy] = ['disk', 'copy'].map((name) => join(directory, `cut-${name}`));
    execFileSync('sh', ['-c', `truncate -s 8M ${disk} && mkfs.ext4 -q ${disk}`]);
    const fileSystem = { type: 'ext4', device: disk, options: 'loop' };
    rmSync(join(await volumes.use(request('data', 'two', { fileSystem }), noImage), 'lost+found'), { recursive: true });
    await volumes.use({ ...copying, fileSystem }, imageWith('seed'));
    copyFileSync(disk, copy);
    await volumes.release('two');
    const after = { ...copying, name: 'after-cut', fileSystem: { ...fileSystem, device: copy } };
    const data = await volumes.use({ ...after, copy: false }, noImage);
    const files = readdirSync(data, { recursive: true }).map(String);
    const texts = files.filter((path) => path.endsWith('seed')).map((path) => readFileSync(join(data, path), 'utf8'));
    await volumes.release('two');
    expect(texts).toEqual(['seed']);
  });

  test('does not follow a link that a running container puts in the volume', async () => {
    const victim = join(directory, 'victim');
    writeFileSync(victim, 'of the host');
    const data = await volumes.use(request('data', 'one'), noImage);
    const attempt = volumes.use(copying, (work) => {
      symlinkSync(victim, join(data, 'seed'));
      return imageWith('seed')(work);
    });
    await Promise.allSettled([attempt]); // versions of cp differ in whether this is an error
    expect(readFileSync(victim, 'utf8')).toBe('of the host');
  });

  test('works on a mount that follows no link, also with a `mount` that ignores that option', () => {
    const [programs, volume] = [mkdtempSync(join(directory, 'bin-')), mkdtempSync(join(directory, 'volume-'))];
    const mount = 'PATH=${PATH#*:}; exec mount $(echo "$@" | sed s/nosymfollow,//)';
    for (const [name, text] of Object.entries({ mount, cp: `grep ' ${volume} ' /proc/self/mountinfo` }))
      writeFileSync(join(programs, name), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
    const { text } = embed('src/worker/storage/embedded/copy-up.sh');
    const env = { PATH: `${programs}:${process.env['PATH']}` };
    const seen = execFileSync('unshare', ['--mount', 'sh', '-c', text, 'sh', programs, volume, '0:0', '755'], { env });
    expect(String(seen)).toMatch(/nodev.*nosymfollow/);
  });

  test('does not write to a read-only file system', async () => {
    const fileSystem = { type: 'none', device: mkdtempSync(join(directory, 'ro-')), options: 'bind,ro' };
    await expect(volumes.use({ ...copying, fileSystem }, imageWith('seed'))).rejects.toThrow('nocopy');
    await volumes.release('two');
  });
});

test('a bind source that would be created may be an existing file', async () => {
  expect(await volumes.hasBindSource('/etc/passwd', true)).toBe(true);
});

test('a task that was stopped while it waited for a volume does not use it', async () => {
  await expect(volumes.use(request('data', 'one'), noImage, AbortSignal.abort())).rejects.toThrow('aborted');
  expect(await volumes.list(false)).toEqual([]);
});

describe('a part of a volume', () => {
  test('is what the task gets, and a link does not lead out of the volume', async () => {
    const root = await volumes.use(request('tree', 'one'), noImage);
    mkdirSync(join(root, 'a/b'), { recursive: true });
    writeFileSync(join(root, 'a/b/x'), 'inside');
    symlinkSync('a/b', join(root, 'link'));
    symlinkSync('/etc', join(root, 'out'));
    for (const subpath of ['a/b', 'link']) {
      const part = await volumes.use(request('tree', 'two', { subpath }), noImage);
      expect(readFileSync(join(part, 'x'), 'utf8')).toBe('inside');
      await volumes.release('two');
      expect(existsSync(part)).toBe(false);
    }
    for (const _ of ['first', 'again']) {
      const file = await volumes.use(request('tree', 'two', { subpath: 'link/x' }), noImage);
      expect(readFileSync(file, 'utf8')).toBe('inside');
      await volumes.release('two');
    }
    const use = (subpath: string) => volumes.use(request('tree', 'three', { subpath }), noImage);
    await expect(use('out')).rejects.toThrow('cannot access path out in the volume: path concatenation escapes');
    await expect(use('out/passwd')).rejects.toThrow('path concatenation escapes');
    await volumes.release('three');
    await expect(use('none')).rejects.toThrow('cannot access path none in the volume: no such file or directory');
    await volumes.release('three');
  });
});

test('removing a volume deletes nothing that a user has mounted in it', async () => {
  symlinkSync(mkdtempSync(join(directory, 'other-disk-')), join(directory, `${number}`));
  const server = mkdtempSync(join(directory, 'server-'));
  writeFileSync(join(server, 'precious'), '');
  const path = await volumes.use(request('task-0', 'task', { isAnonymous: true }), noImage);
  mkdirSync(join(path, 'with space'));
  execFileSync('mount', ['--bind', server, join(path, 'with space')]);
  await volumes.removeOf('task');
  expect([existsSync(path), existsSync(join(server, 'precious'))]).toEqual([false, true]);
});

describe('a file system that never answers', () => {
  let holder: ChildProcess;
  const away = mkdtempSync(join(directory, 'away-'));

  /** A FUSE mount whose server never answers. */
  async function hang(): Promise<void> {
    const mount = 'mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 away "$1"';
    holder = spawn('sh', ['-c', `exec 3<>/dev/fuse && ${mount} && echo ready && read line`, 'sh', away]);
    await once(holder.stdout ?? holder, 'data');
  }

  test('costs its own task a while, and nothing else anything', async () => {
    await hang();
    try {
      const patient = volumes;
      volumes = volumesWith(hasty);
      const bound = { type: 'none', device: away, options: 'bind' };
      const stuck = Array.from({ length: 8 }, (_, at) => [
        volumes.hasBindSource(join(away, `${at}`), false),
        volumes.use(request(`away-${at}`, `task-${at}`, { fileSystem: bound }), noImage),
      ]).flat();
      const outcomes = Promise.allSettled(stuck);
      // More calls than this process has threads for files, and all of them still work.
      const path = await patient.use(request('data', 'one', { copy: true }), imageWith('seed'));
      expect(readFileSync(join(path, 'seed'), 'utf8')).toBe('seed');
      expect(await patient.hasBindSource(path, false)).toBe(true);
      for (const outcome of await outcomes) {
        expect(outcome).toMatchObject({ status: 'rejected', reason: { retryable: true } });
        expect(String(outcome.status === 'rejected' && outcome.reason)).toContain('no answer in');
      }
      for (let at = 0; at < 8; at++) await patient.release(`task-${at}`);
    } finally {
      holder.kill();
      execFileSync('umount', ['-i', '-l', away]);
    }
  });
});

test('a folder that is put there by hand is announced, listed and kept', async () => {
  const announced = new Promise((resolve) => volumes.onChange(resolve));
  const stop = volumes.watch();
  const folder = join(directory, `${number}`, 'found/_data');
  mkdirSync(join(folder, 'rows'), { recursive: true });
  expect(await announced.finally(stop)).toBe(true);
  expect(await volumes.list(false)).toMatchObject([{ name: 'found' }]);
  expect(readdirSync(await volumes.use(request('found', 't1'), noImage))).toEqual(['rows']);
});
