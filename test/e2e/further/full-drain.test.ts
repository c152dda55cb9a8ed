/**
 * The drain of a node whose disk a volume has filled, while its application goes on trying to write.
 * The node is the only manager, and has containerd on that disk too.
 */
import { randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, statfsSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { beCalm, formCluster, running } from '../cluster.ts';
import { Hosts, must, until } from '../hosts.ts';
import { serveLocalImages } from '../images.ts';

let hosts: Hosts;
let disk: string;

const cli = (line: string) => hosts.host(1).ok(line.split(' '));
const locate = (host: number, file: string) => join(hosts.host(host).dir, 'data/worker/volumes/uploads/_data', file);
const readFreeBytes = () => statfsSync(disk).bavail * statfsSync(disk).bsize;

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tsfdr', network: '10.96.179', count: 2 });
  const full = hosts.host(1);
  disk = join(hosts.dir, 'disk');
  mkdirSync(disk);
  await must('truncate', ['-s', '900M', `${disk}.img`]);
  await must('mkfs.ext4', ['-q', '-m', '0', `${disk}.img`]);
  await must('mount', ['-o', 'loop', `${disk}.img`, disk]);
  for (const folder of ['data', 'c/root']) {
    for (const parent of [disk, full.dir]) mkdirSync(join(parent, folder), { recursive: true });
    await must('mount', ['--bind', join(disk, folder), join(full.dir, folder)]);
  }
  await serveLocalImages(hosts);
  await full.start(['--containerd', await hosts.startContainerd(full.dir)]);
  await formCluster(hosts, 1);
  await full.ok(beCalm);
});
afterAll(() => hosts?.down());

test('the problem names the volume, the drain moves it whole, and the printed command frees the disk', async () => {
  const full = hosts.host(1);
  const script = 'while :; do [ -e /d/go ] && cat /dev/zero >>/d/big 2>&-; sleep 0.3; done';
  // On the other node the application must not fill the machine's disk.
  const guarded = `[ "$NODE" = n1 ] || exec sleep 9999; ${script}`;
  const flags = '--env NODE={{.Node.Hostname}} --mount source=uploads,target=/d --stop-grace-period 0s';
  await cli('node update --availability pause n2');
  await full.ok([...`service create -d --name app ${flags} busybox sh -c`.split(' '), guarded]);
  await until('it runs', async () => (await running(full, 'app'))[0]);
  await cli('node update --availability active n2');
  const photo = randomBytes(3e6);
  writeFileSync(locate(1, 'photo'), photo);
  await must('fallocate', ['-l', '30M', locate(1, 'big')]);
  await must('sync', ['-f', disk]);
  await must('fallocate', ['-l', `${readFreeBytes() - 10e6}`, join(disk, 'filler')]);
  writeFileSync(locate(1, 'go'), '');
  await until('the disk is full', async () => readFreeBytes() < 100_000 || undefined);

  // This is more than the log has allocated.
  for (const name of ['a', 'b', 'c'])
    await full.ok(['config', 'create', name, '-'], randomBytes(200e3).toString('hex'));
  const readProblems = async () => (await full.cli(['node', 'ls'])).stderr;
  await cli('node update --availability drain n1');
  await until('it runs on n2', async () => (await running(full, 'app')).find(({ node }) => node === 'n2'));
  expect(readFileSync(locate(2, 'photo')).equals(photo)).toBe(true);
  expect(statSync(locate(2, 'big')).size).toBe(statSync(locate(1, 'big')).size);
  expect(statSync(locate(2, 'big')).size).toBeGreaterThan(35e6);

  const deletion = 'volume rm --node n1 uploads';
  await expect
    .poll(readProblems, { interval: 1_000, timeout: 120_000 })
    .toMatch(new RegExp(`its largest volume is uploads \\(.*MB\\).*tscluster ${deletion}`));
  await cli(deletion);
  await until('the disk has room', async () => readFreeBytes() > 30e6 || undefined);
  expect(readFileSync(locate(2, 'photo')).equals(photo)).toBe(true);
});
