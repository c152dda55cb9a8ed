/**
 * Releases beside nodes that cannot start tasks. Host 1 is sound. Hosts 2 and 3 have a containerd
 * of their own, and hosts 2 and 4 a disk.
 */
import { mkdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { buildImage, busyboxFiles, pushImage } from '../fixtures/images.ts';
import { isAll } from '../support/tier.ts';
import { beCalm, formCluster, running, taskTable } from './cluster.ts';
import { execute, Hosts, must } from './hosts.ts';

let hosts: Hosts;
const cli = (line: string) => hosts.host(1).cli(line.split(' '));
const ok = (line: string) => hosts.host(1).ok(line.split(' '));
const create = 'service create --stop-grace-period 100ms --update-monitor 100ms --name';
const dataOf = (index: number) => join(hosts.host(index).dir, 'data');

/** The reason of each node that says that it cannot start tasks. */
async function reasons(): Promise<string> {
  const found = (await cli('node ls')).stderr.matchAll(/node (n\d): it cannot start tasks.*?: (.*)/g);
  return Array.from(found, ([, name, why]) => `${name}: ${why}`).join('\n');
}

const eventually = () => expect.poll(reasons, { timeout: 200_000, interval: 500 });

async function release(image: string): Promise<void> {
  await ok(`service update --image ${image} web`);
  expect(new Set((await taskTable(hosts.host(1), 'web')).map(({ node }) => node))).toEqual(new Set(['n1']));
}

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'unfit', network: '10.202.47', count: 4 });
  hosts.mirrors = [await hosts.startRegistry()];
  for (const [tag, bytes] of Object.entries({ 1: 1, 2: 2, 3: 3, large: 40e6 })) {
    const files = { ...busyboxFiles(), '/zeros': { file: Buffer.alloc(bytes) } };
    await pushImage(hosts.mirrors[0], `library/app:${tag}`, buildImage({ files, config: { Cmd: ['sleep', '9999'] } }));
  }
  for (const [name, size, folder] of [
    ['large', '6G', hosts.host(2).dir],
    ['small', '64M', dataOf(4)],
  ]) {
    const disk = join(hosts.dir, name);
    mkdirSync(folder, { recursive: true });
    await must('truncate', ['-s', size, disk]);
    await must('mkfs.ext4', ['-q', '-m', '0', '-N', '4000', disk]);
    await must('mount', ['-o', 'loop', disk, folder]);
  }
  for (const host of hosts.hosts.slice(1, 3)) await host.start(['--containerd', await hosts.startContainerd(host.dir)]);
  await formCluster(hosts, 1);
  await hosts.host(1).ok(beCalm);
  for (const name of ['n2', 'n3', 'n4']) await ok(`node update --availability pause ${name}`);
  await ok(`${create} web --replicas 2 app:1`);
  await ok('node update --availability active n2');
});

afterAll(() => hosts?.down());

test('releases succeed though the emptiest node has a full disk', async () => {
  const { dir } = hosts.host(2);
  const filler = join(dir, 'filler');
  const leave = (bytes: number) => {
    const { bavail, bsize } = statfsSync(dir);
    return must('fallocate', ['-l', String(bavail * bsize - bytes), join(filler, `leaves-${bytes}`)]);
  };
  mkdirSync(filler);
  await leave(520e6);
  const { stderr } = await cli(`${create} large --constraint node.hostname==n2 --restart-condition none app:large`);
  expect(stderr).toMatch(/rejected: .*500 MB.* \(on node n2\)/);
  await ok('service rm large');
  await eventually().toMatch(/^n2: the last pull found no room/);
  for (let left = statfsSync(dir).ffree; left > 500; left--) writeFileSync(join(filler, String(left)), '');
  await eventually().toMatch(/^n2: too many files/);
  await leave(300e6);
  await eventually().toMatch(/^n2: less than 500 MB are free/);
  await release('app:2');
  rmSync(filler, { recursive: true });
  await eventually().toBe('');
});

if (isAll)
  test('so they do beside a stopped containerd, a frozen one and a disk that hangs, whose tasks stay', async () => {
    for (const name of ['n3', 'n4']) await ok(`node update --availability active ${name}`);
    await ok(`${create} each --mode global app:1`);
    const ids = async () => (await running(hosts.host(1), 'each')).map(({ id }) => id).sort();
    const before = await ids();
    const [, stopped, frozen] = hosts.containerdPids;
    process.kill(stopped, 'SIGTERM');
    process.kill(frozen, 'SIGSTOP');
    try {
      await must('fsfreeze', ['--freeze', dataOf(4)]);
      await eventually().toMatch(
        /^n2: containerd does not answer.*\nn3: containerd does not.*\nn4: the disk of \S+ hangs/,
      );
      await release('app:3');
    } finally {
      await execute('fsfreeze', ['--unfreeze', dataOf(4)]);
      process.kill(frozen, 'SIGCONT');
      await hosts.startContainerd(hosts.host(2).dir);
    }
    await eventually().toBe('');
    expect(await ids()).toEqual(before);
    await ok('service update --update-parallelism 0 --image app:3 each');
  });
