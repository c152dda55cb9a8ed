/**
 * Runtimes, plugins, GPUs, logs and images on two hosts. The second has gVisor and a small disk.
 */

import { execFileSync } from 'node:child_process';
import { mkdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { findProgram } from '../../src/worker/system/programs.ts';
import { startRclone } from '../contract/rclone.ts';
import { buildImage, busyboxFiles, pushImage } from '../fixtures/images.ts';
import { lacks } from '../support/ability.ts';
import { beCalm, formCluster, running, taskTable } from './cluster.ts';
import { type Host, Hosts, hangMs, until } from './hosts.ts';

let hosts: Hosts;
let manager: Host;
let worker: Host;
let flags: readonly string[];
let disk: string;

const cli = (line: string) => manager.ok(line.split(' '));
const eventually = <T>(read: () => Promise<T>) => expect.poll(read, { timeout: hangMs, interval: 200 });
const create = (name: string, rest: string) => cli(`service create -d --stop-grace-period 0s --name ${name} ${rest}`);
const runs = (name: string) => until(`${name} runs`, async () => (await running(manager, name))[0]);

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tswl', network: '10.117.0', count: 2 });
  [manager, worker] = [hosts.host(1), hosts.host(2)];
  const registry = await hosts.startRegistry();
  hosts.mirrors = [registry];
  for (const tag of ['1', '2', '3', '4']) {
    const image = buildImage({
      files: { ...busyboxFiles(), '/tag': { file: tag } },
      config: { Cmd: ['sleep', '1000'] },
    });
    await pushImage(registry, `library/app:${tag}`, image);
  }
  disk = join(worker.dir, 'c/root');
  mkdirSync(disk, { recursive: true });
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=128m', 'disk', disk]);
  const gvisor = join(hosts.dir, 'gvisor');
  writeFileSync(gvisor, `#!/bin/sh\nexec ${findProgram('runsc')} --network=host "$@"\n`, { mode: 0o755 });
  flags = [
    '--containerd',
    await hosts.startContainerd(worker.dir),
    '--snapshotter=native',
    '--allow=gpu',
    `--runtime=gvisor=${gvisor}`,
  ];
  await formCluster(hosts, 1, 1);
  await manager.ok(beCalm);
  await worker.start(flags);
  await worker.ok(['join', '--token', (await cli('join-token worker -q')).trim(), manager.address]);
});
afterAll(() => hosts?.down());

test('a daemon refuses to start with a runtime or snapshotter that the host lacks', async () => {
  await worker.stop();
  await expect(worker.start(['--runtime=kata=io.containerd.kata.v2'])).rejects.toThrow(
    'containerd-shim-kata-v2 is not installed',
  );
  await expect(worker.start(['--snapshotter=zfs'])).rejects.toThrow(/Cannot use snapshotter "zfs".*native/);
  await worker.start(flags);
});

test.skipIf(lacks('runsc'))('a service runs in gVisor, on the node that has it', async () => {
  await create('safe', '--runtime kata app:1');
  await eventually(() => cli('service explain safe')).toContain('missing: runtime kata (it has runc, gvisor');
  await cli('service update -d --runtime gvisor --health-cmd true --health-interval 1s safe');
  expect((await runs('safe')).node).toBe(worker.name);
  expect(await cli('exec safe.1 dmesg')).toContain('gVisor');
  await cli('service rm safe');
});

test.skipIf(lacks('rclone', 'fusermount'))(
  'a task waits for its volume plugin, and starts when it appears',
  async () => {
    const remote = join(hosts.dir, 'remote');
    mkdirSync(remote);
    writeFileSync(join(remote, 'file'), 'far away');
    await create('own', `--mount src=far,dst=/far,volume-driver=tswl,volume-opt=remote=${remote} app:1`);
    await create('named', '--mount src=far,dst=/far app:1');
    await eventually(async () => (await taskTable(manager, 'named'))[0]?.error).toContain('missing plugin on 2 nodes');
    onTestFinished(await startRclone(hosts.dir, '/run/docker/plugins/tswl.sock'));
    await Promise.all(['own', 'named'].map(runs));
    expect(await cli('exec named.1 cat /far/file')).toBe('far away');
    expect(await cli('volume ls')).toMatch(/^tswl +far /m);
    await cli('service rm own named');
    await eventually(() => cli('volume rm far')).toBe('far\n');
  },
);

test("each task gets a GPU of its own once CDI describes them, and logs to the cluster's server", async () => {
  let received = '';
  const server = createServer((socket) => socket.on('data', (data) => (received += data))).listen(5140, hosts.outside);
  onTestFinished(() => {
    server.close();
    rmSync('/run/cdi/tswl.json', { force: true });
  });
  await cli(`update --log-driver syslog --log-opt syslog-address=tcp://${hosts.outside}:5140`);
  const service = 'service create -d --name gpu --gpus 1 --replicas 2 --stop-grace-period 0s app:1 sh -c'.split(' ');
  await manager.ok([...service, 'head -c1 /dev/gpu* >/dev/null && echo has /dev/gpu*; sleep 1000']);
  const devices = ['0', '1'].map((name) => ({
    name,
    containerEdits: { deviceNodes: [{ path: `/dev/gpu${name}`, hostPath: '/dev/zero' }] },
  }));
  mkdirSync('/run/cdi', { recursive: true });
  writeFileSync('/run/cdi/tswl.json', JSON.stringify({ cdiVersion: '0.6.0', kind: 'example.com/gpu', devices }));
  await eventually(async () => received.match(/has .*/g)?.sort()).toEqual(['has /dev/gpu0', 'has /dev/gpu1']);
  expect(await cli('service logs gpu')).toContain('has /dev/gpu0');
  await cli('service rm gpu');
});

test('prune and a full disk remove the images that no service needs, and the node warns', async () => {
  const images = async () =>
    (await cli('image ls --format {{.Node}}/{{.Tag}}:{{.NeededBy}}'))
      .split('\n')
      .filter((line) => line.startsWith(worker.name))
      .map((line) => line.split('/')[1]);
  const names = ['s1', 's2', 's3', 's4'];
  for (const name of names) await create(name, `--constraint node.role==worker app:${name[1]}`);
  await Promise.all(names.map(runs));
  await create('idle', '--replicas 0 app:2');
  await cli('service update -d --image app:3 idle');
  await cli('service rm s1 s2 s3');
  await eventually(images).toEqual(['1:', '2:idle', '3:idle', '4:s4']);
  expect(await cli('image prune -f --filter until=1h')).toBe('Total reclaimed space: 0B\n');
  await eventually(() => cli('image prune -f')).toMatch(
    new RegExp(`${worker.name}: docker.io/library/app:1@[^]*space: [\\d.]+MB`),
  );
  expect(await images()).toEqual(['2:idle', '3:idle', '4:s4']);

  await cli('service update -d --image app:4 idle');
  const freeBytes = () => statfsSync(disk).bavail * statfsSync(disk).bsize;
  await worker.stop();
  writeFileSync(join(disk, 'filler'), Buffer.alloc(freeBytes() - 1e6));
  await worker.start(flags); // it looks at its disk now, not in a minute
  await eventually(images).toEqual(['3:idle', '4:idle, s4']);
  await eventually(async () => freeBytes()).toBeGreaterThan(3e6);
  await eventually(async () => (await manager.cli(['node', 'ls'])).stderr).toMatch(
    new RegExp(`node ${worker.name}: the disk of ${disk}.* is 9\\d% full`),
  );
});
