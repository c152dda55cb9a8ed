/** Copies of images on real hosts. Each has its own containerd: a shared one shares all blobs. */
import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { request } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type Blob, buildImage, busyboxFiles, type Image, pushImage } from '../fixtures/images.ts';
import { beCalm, formCluster, running, taskTable } from './cluster.ts';
import { type Host, Hosts, must } from './hosts.ts';

const imageOf = (bytes: number) =>
  buildImage({
    files: busyboxFiles(),
    layers: [{ '/own': { file: randomBytes(bytes) } }],
    config: { Cmd: ['sleep', '9999'] },
  });

let hosts: Hosts;
let own: Image;
let pulled: Image;

beforeAll(async () => {
  [own, pulled] = [imageOf(6e6), imageOf(1e6)];
  hosts = await Hosts.up({ prefix: 'rga', network: '10.202.30', count: 3 });
  hosts.mirrors = [await hosts.startRegistry()];
  await pushImage(hosts.mirrors[0], 'team/pulled:1', pulled);
  mkdirSync(hosts.host(2).dir, { recursive: true });
  await must('mount', ['-t', 'tmpfs', '-o', 'size=630m,mode=755', 'disk', hosts.host(2).dir]);
  const flags = ['--insecure-registry', `${hosts.outside}:5000`, '--containerd'];
  await Promise.all(hosts.hosts.map(async (host) => host.start([...flags, await hosts.startContainerd(host.dir)])));
  await formCluster(hosts, 1);
  await hosts.host(1).ok(beCalm);
});

afterAll(() => hosts.down());

function ask({ socket: socketPath }: Host, method: string, path: string, body?: Buffer) {
  return new Promise((resolve, reject) => {
    const sent = request({ socketPath, method, path, agent: false }, (answer) =>
      resolve(text(answer).then((read) => ({ status: answer.statusCode, body: read && JSON.parse(read) }))),
    );
    sent.on('error', reject).end(body);
  });
}

const upload = (host: Host, { bytes, digest }: Blob) =>
  ask(host, 'POST', `/v2/shop/web/blobs/uploads/?digest=${digest}`, bytes);

async function push(host: Host, { layers, config, manifest }: Image, tag: string): Promise<void> {
  for (const blob of [...layers, config]) expect(await upload(host, blob)).toEqual({ status: 201, body: '' });
  expect(await ask(host, 'PUT', `/v2/shop/web/manifests/${tag}`, manifest.bytes)).toEqual({ status: 201, body: '' });
}

async function copies(host: Host): Promise<string[]> {
  const { body } = await ask(host, 'GET', '/tscluster/cluster-images');
  return body.map(({ origin, holders }) => `${origin} ${holders.sort().join()}`);
}

const contentOf = (host: Host) => join(host.dir, 'c/root/io.containerd.content.v1.content');
const fileOf = (host: Host, { layers }: Image) => join(contentOf(host), 'blobs', ...layers[1].digest.split(':'));
const isOnDisk = (host: Host, image: Image) => existsSync(fileOf(host, image));
const isIntact = (host: Host, image: Image) => readFileSync(fileOf(host, image)).equals(image.layers[1].bytes);
const damage = (host: Host, image: Image) => writeFileSync(fileOf(host, image), 'damage', { flag: 'r+' });

async function collectGarbage(host: Host): Promise<void> {
  const leases = ['--address', join(host.dir, 'c.sock'), '--namespace', host.containerdNamespace, 'leases'];
  await must('ctr', [...leases, 'create', '--id', 'sweep']);
  await must('ctr', [...leases, 'delete', '--sync', 'sweep']);
}

async function run(name: string, image: string, node: string, ...flags: string[]): Promise<void> {
  const where = ['--constraint', `node.hostname==${node}`, '--stop-grace-period', '0s'];
  await hosts.host(1).ok(['service', 'create', '-d', '--name', name, ...where, ...flags, image]);
  await expect.poll(() => running(hosts.host(1), name), { interval: 300 }).toHaveLength(1);
}

test('a worker runs a pushed image, by its digest or by its name', async () => {
  const manager = hosts.host(1);
  await push(manager, own, '1');
  await collectGarbage(manager);
  expect((await ask(manager, 'GET', '/distribution/shop/web:1/json')).body).toMatchObject({
    InCluster: true,
    Descriptor: { digest: own.manifest.digest },
  });
  await run('pinned', 'shop/web:1', 'n2');
  await run('named', 'shop/web:1', 'n3', '--no-resolve-image');
  expect(await ask(manager, 'DELETE', '/images/shop/web:1')).toMatchObject({
    status: 409,
    body: { message: expect.stringContaining('service named, pinned') },
  });
});

test('refused and repeated uploads leave nothing, and a removal frees the disk', async () => {
  const [manager, spare] = [hosts.host(1), imageOf(1e6)];
  expect((await upload(manager, { ...spare.layers[1], digest: own.config.digest })).status).toBe(400);
  await push(manager, spare, 'spare');
  expect([readdirSync(join(contentOf(manager), 'ingest')), isOnDisk(manager, spare)]).toEqual([[], true]);
  expect((await ask(manager, 'DELETE', '/images/shop/web:spare')).status).toBe(200);
  await expect.poll(() => isOnDisk(manager, spare)).toBe(false);
});

test('another node starts a pulled image that its registry has lost', async () => {
  const name = `${hosts.outside}:5000/team/pulled:1`;
  await run('first', name, 'n2');
  await expect.poll(() => copies(hosts.host(1))).toEqual(['pushed n1', 'pulled n1']);
  rmSync(join(hosts.dir, 'registry'), { recursive: true });
  await run('second', `${name}@${pulled.manifest.digest}`, 'n3');
});

test('a promoted manager copies all, and a demoted one frees its disk', async () => {
  const [former, next, unused] = [hosts.host(1), hosts.host(2), imageOf(1e6)];
  await push(former, unused, 'unused');
  await former.ok(['node', 'promote', 'n2']);
  await expect.poll(() => copies(former), { interval: 300 }).toEqual(['pushed n1,n2', 'pushed n1,n2', 'pulled n1,n2']);
  // The node asks the follower first, discards its damaged copy, and turns to the leader.
  damage(next, unused);
  await run('late', 'shop/web:unused', 'n3');
  expect(await taskTable(former, 'late')).toHaveLength(1);
  // On a busy machine the leader may have answered first.
  await ask(next, 'GET', `/v2/shop/web/blobs/${unused.layers[1].digest}`).catch(() => {});
  await expect.poll(() => isIntact(next, unused)).toBe(true);
  // A manager's own node shares the copy.
  damage(next, unused);
  await run('beside', 'shop/web:unused', 'n2');
  expect(isIntact(next, unused)).toBe(true);
  await former.ok(['service', 'rm', 'beside']);
  await former.ok(['node', 'demote', 'n1']);
  await expect.poll(() => [own, pulled, unused].some((image) => isOnDisk(former, image))).toBe(false);
  await next.ok(['image', 'prune', '--all', '--force']);
  await collectGarbage(next);
  expect([await copies(next), isOnDisk(next, unused)]).toEqual([['pushed n2', 'pushed n2', 'pulled n2'], true]);
});

test("a manager's own pull stops short of filling the disk of its log, and frees its bytes", async () => {
  const manager = hosts.host(2);
  const freeBytes = () => statfsSync(manager.dir).bavail * statfsSync(manager.dir).bsize;
  await push(manager, buildImage({ files: { '/zeros': { file: Buffer.alloc(150e6) } } }), 'zeros');
  const flags = ['--constraint', 'node.hostname==n2', '--restart-condition', 'none'];
  await manager.ok(['service', 'create', '-d', '--name', 'zeros', ...flags, 'shop/web:zeros', 'true']);
  await expect.poll(async () => (await taskTable(manager, 'zeros'))[0]?.error).toContain('less than 500 MB free');
  await expect.poll(freeBytes).toBeGreaterThan(500e6);
});

test('copies outlast the last `leave` for its undo, and go in the next cluster', async () => {
  const [manager, last] = [hosts.host(2), imageOf(1e6)];
  await push(manager, last, 'last');
  await manager.ok(['leave', '--force']);
  await collectGarbage(manager);
  expect(isOnDisk(manager, last)).toBe(true);
  await manager.ok(['init', '--data-path', 'plain']);
  await expect.poll(() => isOnDisk(manager, last)).toBe(false);
});
