/** The real restic on storage that is large, distant, locked, or refuses things. */

import { execFile } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { createReadStream, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { Readable } from 'node:stream';
import { buffer, text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { describe, expect, onTestFinished, test } from 'vitest';
import { realClock } from '../../src/lib/real.ts';
import { ResticCache } from '../../src/node/recovery/restic/cache.ts';
import { runRestic } from '../../src/node/recovery/restic/process.ts';
import { Restic } from '../../src/node/recovery/restic/restic.ts';
import { createRequest, generateKey, issueLeaf } from '../../src/pki/certificate.ts';
import { createAuthority } from '../../src/pki/root.ts';
import { envText, resticOf, type Setup } from '../e2e/backup-site.ts';
import { blocksIn } from '../e2e/guide.ts';
import { sealedFile } from '../fixtures/restic-files.ts';
import { serveRestic } from '../fixtures/restic-server.ts';
import { lacksDebian13 } from '../support/debian13.ts';
import { isAll } from '../support/tier.ts';

const { signal } = new AbortController();
const header = { host: 'tscluster-c', path: '/volume-data.tar', tags: ['tscluster=1'] };
const content = randomBytes(100_000);
const save = (repository: Restic) => repository.save(header, Readable.from(content), signal);

async function siteOf(restic: Setup['restic'], tls?: Parameters<typeof serveRestic>[1]) {
  const directory = mkdtempSync(join(tmpdir(), 'tsc-restic-'));
  const server = await serveRestic('127.0.0.1', tls);
  onTestFinished(() => {
    server.close();
    rmSync(directory, { recursive: true });
  });
  // The daemon's shells outlive a test, so the variables choose the program.
  mkdirSync(join(directory, 'bin'));
  writeFileSync(join(directory, 'bin/restic'), `#!/bin/sh\nexec ${resticOf({ restic })} "$@"`, { mode: 0o755 });
  const PATH = `${directory}/bin${delimiter}${process.env['PATH']}`;
  const env = { RESTIC_REPOSITORY: server.url, RESTIC_PASSWORD: 'the-password-of-the-repository', PATH };
  /** As a host of its own has it. */
  const open = (more = {}, cacheBytesMax?: number) => {
    const dataDir = mkdtempSync(join(directory, 'host-'));
    const cache = new ResticCache(dataDir, cacheBytesMax);
    const repository = new Restic({ ...env, ...more }, { clock: realClock, dataDir, cache });
    return { repository, cacheDir: join(dataDir, 'restic-cache') };
  };
  const byHand = async (...args: string[]) =>
    JSON.parse((await promisify(execFile)('restic', ['--no-cache', '--no-lock', ...args], { env })).stdout);
  const add = (key, kind: string, document: object) => {
    const { id, bytes } = sealedFile(key, document);
    server.files.set(`/${kind}/${id}`, bytes);
  };
  const count = (pattern: RegExp) => server.requests.splice(0).filter((line) => pattern.test(line)).length;
  const stored = (kind: string) => [...server.files.keys()].filter((path) => path.startsWith(`/${kind}/`));
  return { directory, server, env, open, byHand, add, count, stored };
}

async function withSnapshot(restic: Setup['restic']) {
  const site = await siteOf(restic);
  const { repository, cacheDir } = site.open();
  await repository.create(signal);
  await save(repository);
  return { ...site, repository, cacheDir, id: site.stored('snapshots')[0].slice(-64) };
}

for (const restic of ['this system', 'Debian 13'] as const) {
  /** CI runs each case on the restic that has caused it. */
  const testOn = (cause?: Setup['restic']) => (isAll || cause === restic ? test : () => {});

  describe.skipIf(restic === 'Debian 13' && lacksDebian13())(`the restic of ${restic}`, () => {
    testOn('this system')('reads a snapshot once, past a damaged cache, and again for a check', async () => {
      const { repository, cacheDir, count, open, id } = await withSnapshot(restic);
      count(/./);
      expect(await repository.snapshots(signal)).toHaveLength(1);
      expect(count(/^GET \/snapshots\/./)).toBe(0);
      await repository.withoutCache().snapshots(signal);
      expect(count(/^GET \/snapshots\/./)).toBe(1);

      const cached = readdirSync(cacheDir, { recursive: true, encoding: 'utf8' }).find((path) => path.endsWith(id));
      writeFileSync(join(cacheDir, cached), randomBytes(300));
      expect(await repository.snapshots(signal)).toMatchObject([{ id }]);

      const small = open({}, 1_000);
      expect(await small.repository.snapshots(signal)).toHaveLength(1);
      expect(existsSync(small.cacheDir)).toBe(false);
    });

    testOn('Debian 13')('prunes nothing while a snapshot cannot be removed', async () => {
      const { repository, server, stored, id } = await withSnapshot(restic);
      const before = [stored('data'), stored('index')];
      server.rules.refused = /^DELETE \/snapshots/;
      await expect(repository.forget([id], signal)).rejects.toThrow(/403/);
      expect([stored('data'), stored('index'), stored('locks')]).toEqual([...before, []]);
    });

    testOn(restic)('erases bytes that share a pack with those of another volume, or fails', async () => {
      const { open, server, stored, byHand } = await siteOf(restic);
      const { repository } = open();
      await repository.create(signal);
      // By default, restic leaves a large pack alone while under 5 % of the repository is unused. The
      // random bytes make it so, since the repeated ones shrink to almost nothing.
      const common = Buffer.concat([randomBytes(8_000_000), ...Array(90).fill(content)]);
      // No chunk is larger than 8 MiB, so the two archives share all but their last ones.
      const secret = randomBytes(100_000);
      await repository.save(header, Readable.from([common, secret]), signal);
      const [id] = stored('snapshots').map((path) => path.slice(-64));
      const kept = Buffer.concat([common, content]);
      await repository.save({ ...header, path: '/volume-other.tar' }, Readable.from(kept), signal);
      const [{ content: blobs }] = (await byHand('cat', 'blob', (await byHand('cat', 'snapshot', id)).tree)).nodes;
      const indexes = await Promise.all(stored('index').map((path) => byHand('cat', 'index', path.slice(-64))));
      const pack = indexes.flatMap(({ packs }) => packs).find((one) => one.blobs.some((b) => b.id === blobs.at(-1)));
      const { offset } = pack.blobs.find((blob) => blob.id === blobs.at(-1));
      const sealed = server.files.get(`/data/${pack.id}`).subarray(offset, offset + 64);
      const isStored = () => [...server.files.values()].some((file) => file.includes(sealed));
      expect(pack.blobs.length).toBeGreaterThan(1);

      // Append-only storage. restic 0.14 repeats each refused deletion for most of a minute.
      if (isAll || restic === 'Debian 13') {
        server.rules.refused = /^DELETE \/(?!locks)/;
        await expect(repository.erase([id], signal)).rejects.toThrow(/403/);
        server.rules.refused = /^DELETE \/data/;
        await expect(repository.erase([id], signal)).rejects.toThrow(/has not deleted.*403/);
        expect(isStored()).toBe(true);
        server.rules.refused = undefined;
      }
      await repository.erase(stored('snapshots').length === 2 ? [id] : [], signal);
      const [left, ...others] = await repository.snapshots(signal);
      expect([isStored(), others]).toEqual([false, []]);
      expect((await buffer(repository.read(left, signal))).equals(kept)).toBe(true);
      // A new encryption would hide the blob from the search above.
      const now = await Promise.all(stored('index').map((path) => byHand('cat', 'index', path.slice(-64))));
      expect(JSON.stringify(now)).not.toContain(blobs.at(-1));
    });

    testOn()('goes on saving where nothing can be deleted, and leaves no exclusive lock there', async () => {
      const { repository, server, id } = await withSnapshot(restic);
      server.rules.refused = /^DELETE/;
      await expect(repository.forget([id], signal)).rejects.toThrow('already locked');
      const { message } = await repository.unlock(signal).catch((error: Error) => error);
      expect(message).toMatch(/403/);
      expect(message).not.toMatch(/goexit|\.go:\d/);
      await save(repository);
      expect(await repository.ids(signal)).toHaveLength(2);
    });

    testOn('this system')('says who has an exclusive lock, without a stack', async () => {
      const { open, byHand, add } = await siteOf(restic);
      const { repository } = open();
      await repository.create(signal);
      await repository.checkWritable(signal);
      const lock = { time: new Date(), exclusive: true, hostname: 'laptop', username: 'ada', pid: 7 };
      add(await byHand('cat', 'masterkey'), 'locks', lock);
      const { message } = await repository.checkWritable(signal).catch((error: Error) => error);
      expect(message).toContain('locked exclusively by PID 7 on laptop');
      expect(message).not.toMatch(/goexit|\.go:\d/);
    });

    testOn('this system')('uses RESTIC_CACERT and the REST login, and shows no login', async () => {
      const [now, key] = [Date.now(), generateKey()];
      const authority = createAuthority(now);
      const subject = { clusterId: 'c', unit: 'storage', commonName: 'backups', names: ['127.0.0.1'] };
      const cert = issueLeaf(authority, {
        ...subject,
        csrPem: createRequest(key),
        usages: ['serverAuth'],
        now,
        lifeMs: 1e8,
      });
      const { directory, server, open } = await siteOf(restic, { cert, key });
      const RESTIC_CACERT = join(directory, 'ca.pem');
      writeFileSync(RESTIC_CACERT, authority.certPem);
      server.rules.login = 'hush-user:hush/p@ss#$&%';
      const login = { RESTIC_REST_USERNAME: 'hush-user', RESTIC_REST_PASSWORD: 'hush/p@ss#$&%' };
      await open({ RESTIC_CACERT, ...login }).repository.create(signal);
      expect(server.files.has('/config')).toBe(true);
      const inAddress = (text: string) => ({ RESTIC_REPOSITORY: server.url.replace('//', `//${text}@`) });
      for (const [more, reason] of [
        [login, 'unknown authority'],
        [{ RESTIC_CACERT, ...login, RESTIC_REST_PASSWORD: 'hush' }, '401'],
        [inAddress('hush-user:hush#x'), 'invalid port'],
      ] as const) {
        const { message } = await open(more)
          .repository.create(signal)
          .catch((error: Error) => error);
        expect(message).toContain(reason);
        expect(message).not.toContain('hush');
      }
    });

    testOn('this system')("the manual's line bears CRLF, and returns ACLs and capabilities", async () => {
      const { directory, env, open } = await siteOf(restic);
      const { PATH, ...variables } = env;
      const sh = async (script: string) =>
        (await promisify(execFile)('sh', ['-ec', script], { cwd: directory, env: { PATH, HOME: directory } })).stdout;
      const set = (name: string, hex: string) =>
        `perl -e '@a = ("files/tool", "${name}", pack "H*", "${hex}"); syscall(${process.arch === 'x64' ? 188 : 5}, @a, length $a[2], 0) == 0 or die $!'`;
      const acl = '0200000001000600ffffffff020004003930000004000400ffffffff10000400ffffffff20000400ffffffff';
      const tar = "tar --xattrs --xattrs-include='*'";
      await sh(`mkdir files; echo x > files/tool; ${set('system.posix_acl_access', acl)}
        ${set('security.capability', '0100000200040000000000000000000000000000')}; ${tar} -cf files.tar -C files .`);
      const { repository } = open();
      await repository.create(signal);
      const archive = createReadStream(join(directory, 'files.tar'));
      await repository.save({ ...header, path: '/volume-shop_data.tar' }, archive, signal);
      writeFileSync(join(directory, 'restic.env'), envText(variables).replaceAll('\n', '\r\n'));
      await sh(blocksIn('docs/reference/backups.md', 'Without tscluster')[0].text);
      const listing = await sh(`${tar} -cf - -C data tool | ${tar} -tvvf -`);
      for (const name of ['system.posix_acl_access', 'security.capability']) expect(listing).toContain(name);
    });

    testOn()('saves, restores on a new host, and prunes 10,000 snapshots at 100 ms a request', async () => {
      const { server, env, open, byHand, add, count, stored, id } = await withSnapshot(restic);
      const [key, snapshot] = await Promise.all([byHand('cat', 'masterkey'), byHand('cat', 'snapshot', id)]);
      // Each save leaves an index too.
      for (let made = 1; made < 10_000; made++) {
        add(key, 'snapshots', snapshot);
        add(key, 'index', { packs: [] });
      }
      server.rules.delayMs = 100;
      // It is silent for several times this limit.
      const call = { args: ['snapshots', '--json', '--no-lock', '-o', 'rest.connections=16'], signal };
      const slow = await text(runRestic(env, { ...call, quietMaxMs: 20_000, readsSilently: true }, realClock));
      expect(JSON.parse(slow)).toHaveLength(10_000);

      const { repository } = open();
      const snapshots = await repository.snapshots(signal);
      expect(snapshots).toHaveLength(10_000);
      expect((await buffer(repository.read(snapshots[0], signal))).equals(content)).toBe(true);
      count(/./);
      await save(repository);
      expect(count(/./)).toBeLessThan(50);
      const ids = snapshots.map((one) => one.id);
      await repository.forget(ids, signal);
      const [last, ...others] = await repository.snapshots(signal);
      expect([others, stored('snapshots').length]).toEqual([[], 1]);
      expect((await buffer(repository.withoutCache().read(last, signal))).equals(content)).toBe(true);
    });
  });
}
