/**
 * The only manager, with its data directory and containerd on one small disk. The tests run the
 * commands that errors print, and share the host in this order.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, rmSync, statfsSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { buildImage, busyboxFiles } from '../fixtures/images.ts';
import { beCalm, running } from './cluster.ts';
import { configNames } from './disasters.ts';
import { type Host, Hosts, must, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
let host: Host;
let disk: string;
let flags: readonly string[];

const cli = (line: string) => host.ok(line.split(' '));
const eventually = <T>(read: () => Promise<T>) => expect.poll(read, { interval: 200 });
const runs = (name: string) => until(`${name} runs`, async () => (await running(host, name))[0]);
const create = (name: string, rest: string, script: string) =>
  host.ok([...`service create -d --stop-grace-period 0s --name ${name} ${rest} sh -c`.split(' '), script]);

async function freeBytes(): Promise<number> {
  await must('sync', ['-f', disk]);
  const { bavail, bsize } = statfsSync(disk);
  return bavail * bsize;
}

async function leaveFree(bytes: number): Promise<void> {
  rmSync(join(disk, 'filler'), { force: true });
  await must('fallocate', ['-l', `${(await freeBytes()) - bytes}`, join(disk, 'filler')]);
}

/** Pushes a build with 10 MB of its own. */
async function push(name: string) {
  const { config, layers } = buildImage({
    files: { ...busyboxFiles(), '/own': { file: randomBytes(10e6) } },
    config: {},
  });
  const listed = [{ Config: 'config', Layers: ['layer'], RepoTags: [name] }];
  const files = { config: config.bytes, layer: layers[0].bytes, 'manifest.json': JSON.stringify(listed) };
  for (const [file, bytes] of Object.entries(files)) writeFileSync(join(hosts.dir, file), bytes);
  await must('tar', ['-C', hosts.dir, '-cf', join(hosts.dir, 'image.tar'), ...Object.keys(files)]);
  return host.cli(['image', 'load', '-q', '-i', join(hosts.dir, 'image.tar')]);
}

/** Runs the commands of a printed step as in one shell. The test stands in for systemd. */
async function follow(error: string, step: number, service: string): Promise<string> {
  const exported = /^ {2}export .*/m.exec(error)?.[0];
  let output = '';
  for (const [, printed] of error.split(/^\d\. /m)[step].matchAll(/^ {2}(.*)/gm)) {
    const line = printed.replace('SERVICE', service);
    if (line === 'systemctl stop tscluster') await host.stop();
    else if (line === 'systemctl start tscluster') await host.start(flags);
    else if (line.startsWith('tscluster ')) await cli(line.slice('tscluster '.length));
    else output += await must('sh', ['-ec', `${exported}\n${line}`]);
  }
  return output;
}

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tsful', network: '10.96.178', count: 1 });
  host = hosts.host(1);
  disk = join(hosts.dir, 'disk');
  mkdirSync(disk);
  await must('truncate', ['-s', '900M', `${disk}.img`]);
  await must('mkfs.ext4', ['-q', '-m', '0', `${disk}.img`]);
  await must('mount', ['-o', 'loop', `${disk}.img`, disk]);
  for (const folder of ['data', 'c/root']) {
    for (const parent of [disk, host.dir]) mkdirSync(join(parent, folder), { recursive: true });
    await must('mount', ['--bind', join(disk, folder), join(host.dir, folder)]);
  }
  await serveLocalImages(hosts);
  flags = ['--containerd', await hosts.startContainerd(host.dir)];
  await host.start(flags);
  await cli('init --data-path plain');
  await host.ok(beCalm);
  await create('site', '--publish 8080:80 busybox', 'echo hello >/index.html; exec httpd -f -h /');
  await runs('site');
});
afterAll(() => hosts?.down());

test('prune reports what the disk gains, and leaves a pushed image that has a tag', async () => {
  await push('shop/web:c1');
  await create('web', 'shop/web:c1', 'sleep 1000');
  await runs('web');
  await cli('service rm web');
  for (const _ of ['replaced', 'kept']) await push('shop/web:c2');
  const before = await freeBytes();
  let reported = 0;
  await eventually(async () => {
    const output = await cli('image prune -af');
    reported += 1e6 * Number(/space: ([\d.]+)MB/.exec(output)?.[1] ?? 0);
    return output;
  }).toContain('n1: docker.io/shop/web');
  expect(reported).toBeGreaterThan(20e6);
  expect(Math.abs((await freeBytes()) - before - reported)).toBeLessThan(2e6);
  expect(await cli('image ls -f reference=shop/web --format {{.Tag}}')).toMatch(/^c\d\nc\d\n$/);
});

test('a refused push, a refused pull and the problem name the images whose removal makes room', async () => {
  const removal = 'image rm shop/web:c1 shop/web:c2';
  await leaveFree(80e6);
  await host.stop();
  await host.start(flags); // it looks at its disk now, not in a minute
  await eventually(async () => (await host.cli(['node', 'ls'])).stderr).toMatch(
    new RegExp(`% full.*"tscluster ${removal}".*files inside containers`),
  );
  expect((await push('shop/web:c3')).stderr).toContain(`"tscluster ${removal}"`);
  await create('late', '--restart-condition none nginx', 'true');
  await eventually(() => cli('service ps --no-trunc late')).toMatch(new RegExp(`500 MB.*tscluster ${removal}`));
  await cli('service rm late');
  await cli(removal);
  await eventually(freeBytes).toBeGreaterThan(100e6);
});

test.each([
  ['keeps writing inside its container', 'logger', 'while :; do cat /dev/zero >>/big 2>&-; sleep 0.1; done'],
  ['fills its volume, fails and is restarted', 'crasher', 'exec cat /dev/zero >>/data/big'],
])('the printed steps bring the manager back with nothing lost, beside a task that %s', async (_, name, script) => {
  const volume = join(host.dir, 'data/worker/volumes', name, '_data');
  await leaveFree(150e6);
  const options = `--restart-delay 1ms --mount source=${name},target=/data busybox`;
  await create(name, options, `until [ -e /data/go ]; do sleep 0.1; done; ${script}`);
  const [site] = await Promise.all([runs('site'), runs(name)]);
  await cli(`config create ${name} /proc/version`);
  writeFileSync(join(volume, 'go'), 'precious');
  await eventually(freeBytes).toBeLessThan(1e6);
  const confirmed = [name];
  await until('the daemon ends', async () => {
    const config = `c${randomBytes(4).toString('hex')}`;
    const { code } = await host.cli(['config', 'create', config, '-'], randomBytes(240_000).toString('hex'));
    if (code === 0) confirmed.push(config);
    return !host.alive || undefined;
  });
  const error = host.logTail(30).split('Error: the disk of').at(-1);
  expect(error).toContain('is full (ENOSPC)');

  const usage = await follow(error, 1, name);
  const [, layer] = new RegExp(`^1\\d\\dM (\\S+) ${name}$`, 'm').exec(usage) ?? [];
  if (name === 'crasher') expect(usage).toMatch(/^1\d\dM\s.*volumes\/crasher$/m);
  const big = join(name === 'crasher' ? volume : layer, 'big');
  await follow(error, 2, name);
  await follow(error, 3, name);
  // However long the operator takes for the next step, the writer does not get the room.
  await eventually(() => cli(`service ps --no-trunc ${name}`)).toContain('no container starts until 128 MB');
  await follow(error, 4, name);
  expect(await configNames(host)).toEqual(expect.arrayContaining(confirmed));
  expect(readFileSync(join(volume, 'go'), 'utf8')).toBe('precious');
  expect(statSync(big).size).toBeGreaterThan(100e6);

  for (const file of [big, join(volume, 'go')]) rmSync(file);
  await follow(error, 5, name);
  await runs(name);
  expect(existsSync(join(host.dir, 'data/spare/bytes'))).toBe(true);
  expect((await runs('site')).id).toBe(site.id);
  expect(await must('curl', ['-s', `http://${host.address}:8080`])).toBe('hello\n');
});
