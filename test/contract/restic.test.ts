/** The port `Repository` on the real restic. Each call takes half a second for its key. Needs root. */

import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { realClock } from '../../src/lib/real.ts';
import { Restic } from '../../src/node/recovery/restic/restic.ts';
import { resticOf } from '../e2e/backup-site.ts';
import { lacksDebian13 } from '../support/debian13.ts';
import { lacksMinio, type S3Server, startMinio } from '../support/minio.ts';
import { isAll } from '../support/tier.ts';

const { signal } = new AbortController();
const header = { host: 'tscluster-c', path: '/volume-data.tar', tags: ['tscluster=1', 'lineage=c/7', 'slot=db.1'] };
const content = randomBytes(300_000);
const password = 'the-password-of-the-repository';

let directory: string;
let env: { RESTIC_REPOSITORY: string };
let repository: Restic;
const sh = (script: string) => execFileSync('sh', ['-ec', script], { cwd: directory, encoding: 'utf8' }).trim();
const open = (more = {}) => new Restic({ ...env, ...more }, { clock: realClock, dataDir: directory });

/** More than the pipes hold, so restic has its lock by the time of `atEnd`. */
async function* plenty(atEnd: () => Promise<void>) {
  for (let count = 0; count < 8; count++) yield Buffer.alloc(1e6);
  await atEnd();
}

/** The wrapper of this test's restic, restic itself, and the process that feeds it. */
function processes(pid = process.pid): number[] {
  const read = (file: string) => readFileSync(`/proc/${pid}/${file}`, 'utf8');
  const children = read(`task/${pid}/children`).match(/\d+/g)?.map(Number) ?? [];
  return read('comm') === 'perl\n' ? [pid, ...children] : children.flatMap((child) => processes(child));
}

const untilNoRestic = () => vi.waitFor(() => expect(processes()).toEqual([]), 100_000);

async function freeAddress(): Promise<string> {
  const server = createServer();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  await once(server.close(), 'close');
  return `127.0.0.1:${port}`;
}

/** The repository has one snapshot. A local one is on a small disk of its own. */
function useRepository(restic: 'this system' | 'Debian 13', storage: 'a local folder' | 'S3'): void {
  let s3: S3Server | undefined;
  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), 'tsc-restic-'));
    sh('mkdir bin disk; mount -t tmpfs -o size=2m none disk');
    writeFileSync(join(directory, 'bin/restic'), `#!/bin/sh\nexec ${resticOf({ restic })} "$@"`, { mode: 0o755 });
    vi.stubEnv('PATH', `${directory}/bin${delimiter}${process.env['PATH']}`);
    s3 = storage === 'S3' ? await startMinio(directory, await freeAddress()) : undefined;
    env = { RESTIC_REPOSITORY: join(directory, 'disk/repository'), ...s3?.env('backups'), RESTIC_PASSWORD: password };
    repository = open();
    await repository.create(signal);
    await repository.save(header, Readable.from(content), signal);
  });
  afterAll(async () => {
    vi.unstubAllEnvs();
    await s3?.stop();
    sh('umount -l disk');
    rmSync(directory, { recursive: true });
  });
}

function onAnyStorage(): void {
  test('a snapshot comes back with its names and bytes', async () => {
    const [snapshots, ids] = await Promise.all([repository.snapshots(signal), repository.ids(signal)]);
    expect([snapshots, ids.length]).toEqual([[{ ...header, id: ids[0] }], 1]);
    expect((await buffer(repository.read(snapshots[0], signal))).equals(content)).toBe(true);
  });

  test('input that throws leaves no snapshot', async () => {
    const cut = plenty(() => Promise.reject(new Error('the node is gone')));
    await expect(repository.save(header, cut, signal)).rejects.toThrow('the node is gone');
    await untilNoRestic();
    expect(await repository.ids(signal)).toHaveLength(1);
  });
}

const restics = ['this system', 'Debian 13'] as const;

for (const restic of isAll ? restics : (['Debian 13'] as const)) {
  describe.skipIf(restic === 'Debian 13' && lacksDebian13())(`the restic of ${restic}, on a local folder`, () => {
    useRepository(restic, 'a local folder');
    onAnyStorage();

    test.each([
      ['the process that feeds restic', 2],
      ['restic', 1],
    ])('the death of %s leaves no snapshot, and a lock that unlock removes', async (_, at) => {
      const kill = async () => {
        process.kill(processes()[at], 'SIGKILL');
        await untilNoRestic();
      };
      await expect(repository.save(header, plenty(kill), signal)).rejects.toThrow('it was killed');
      expect(sh('ls disk/repository/snapshots | wc -l')).toBe('1');
      expect(sh('ls disk/repository/locks')).not.toBe('');
      await repository.unlock(signal);
      expect(sh('ls disk/repository/locks')).toBe('');
    });

    test('a listing leaves out a damaged snapshot without failing, and the ids have it', async () => {
      const id = 'a'.repeat(64);
      sh(`head -c 300 /dev/urandom >disk/repository/snapshots/${id}`);
      onTestFinished(() => void sh(`rm disk/repository/snapshots/${id}`));
      const [snapshots, ids] = await Promise.all([repository.snapshots(signal), repository.ids(signal)]);
      expect([snapshots.length, ids.includes(id)]).toEqual([1, true]);
    });

    test('a damaged pack fails the read, and its snapshot can be removed', async () => {
      const [snapshot] = await repository.snapshots(signal);
      const pack = sh('find disk/repository/data -type f -size +200k');
      sh(`echo damage | dd of=${pack} bs=1 seek=1000 conv=notrunc status=none`);
      await expect(buffer(repository.read(snapshot, signal))).rejects.toThrow('verification failed');
      await repository.forget([snapshot.id], signal);
      expect(sh('find disk/repository/snapshots disk/repository/data -type f')).toBe('');
    });

    test('a full disk fails the snapshot', async () => {
      // So much that restic fails while its input still comes.
      const input = Readable.from(Array.from({ length: 200 }, () => randomBytes(1e6)));
      await expect(repository.save(header, input, signal)).rejects.toThrow('no space left');
      expect(sh('ls disk/repository/snapshots')).toBe('');
    });
  });
}

for (const restic of isAll ? restics : (['this system'] as const)) {
  describe.skipIf((restic === 'Debian 13' && lacksDebian13()) || lacksMinio())(`the restic of ${restic}, on S3`, () => {
    useRepository(restic, 'S3');
    onAnyStorage();

    // restic 0.18 tries a refused key again until the time limit.
    if (restic === 'Debian 13') return;
    test.each([
      ['RESTIC_PASSWORD', 'wrong password'],
      ['AWS_SECRET_ACCESS_KEY', /signature|denied/i],
    ])('a wrong %s fails with the reason, and without any credential', async (name, reason) => {
      const { message } = await open({ [name]: 'another-long-secret' })
        .open(signal)
        .catch((error: Error) => error);
      expect(message).toMatch(reason);
      expect(message).not.toMatch(/another-long-secret|the-password|the-secret-of-s3/);
    });
  });
}
