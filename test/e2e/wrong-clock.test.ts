/** Real hosts whose daemons see a wrong time. libfaketime deceives only them, and not the machine. */
import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { beCalm, formCluster, nodeTable, running } from './cluster.ts';
import { type Host, Hosts, hangMs, tscluster } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
let manager: Host;

const eventually = <T>(read: () => Promise<T>) => expect.poll(read, { timeout: hangMs, interval: 200 });
const ok = (line: string) => manager.ok(line.split(' '));
const listNodesOf = async (service: string) => (await running(manager, service)).map(({ node }) => node).sort();

/** `offset` is libfaketime's, such as `+8h`. A daemon that runs sees it within a second. */
function setClock({ dir }: Host, offset: string): void {
  mkdirSync(dir, { recursive: true });
  writeFileSync(join(dir, 'clock.new'), offset);
  renameSync(join(dir, 'clock.new'), join(dir, 'clock'));
}

function startWithClock(host: Host, offset: string): Promise<void> {
  setClock(host, offset);
  return host.startEngine('env', [
    'LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1',
    `FAKETIME_TIMESTAMP_FILE=${join(host.dir, 'clock')}`,
    'FAKETIME_CACHE_DURATION=1',
    'FAKETIME_DONT_FAKE_MONOTONIC=1',
    ...[process.execPath, tscluster, 'daemon', ...host.daemonFlags],
  ]);
}

async function joinCluster(host: Host) {
  const token = (await ok('join-token worker -q')).trim();
  return host.cli(['join', '--token', token, manager.address]);
}

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tswc', network: '10.210.50', count: 3 });
  manager = hosts.host(1);
  await serveLocalImages(hosts);
});
afterAll(() => hosts?.down());

test('a cluster that was founded eight hours ahead runs tasks once its clocks are right', async () => {
  const founders = hosts.hosts.slice(0, 2);
  for (const host of founders) await startWithClock(host, '+8h');
  await formCluster(hosts, 1, 2);
  await manager.ok(beCalm);
  await ok('service create -d --name before --mode global --stop-grace-period 0s busybox sleep 1d');
  await eventually(() => listNodesOf('before')).toEqual(['n1', 'n2']);
  for (const host of founders) setClock(host, '+0');

  const readStart = async () => Date.parse(JSON.parse(await ok('node inspect n1'))[0].TsCluster.Certificate.ValidFrom);
  await eventually(async () => (await readStart()) < Date.now()).toBe(true);
  // The worker's certificate still begins in the future, which shows when it connects anew.
  await hosts.host(2).stop();
  await hosts.host(2).start();
  await ok('service create -d --name after --mode global --stop-grace-period 0s busybox sleep 1d');
  await ok('service update -d --force before');
  await eventually(() => listNodesOf('after')).toEqual(['n1', 'n2']);
  await eventually(() => ok('service inspect -f {{.UpdateStatus.State}} before')).toBe('completed\n');
  expect((await nodeTable(manager)).map(({ status }) => status)).toEqual(['Ready', 'Ready']);
});

test('join names the clocks on a host that is a day behind, and works once that is right', async () => {
  const late = hosts.host(3);
  await startWithClock(late, '-1d');
  const stderr = expect.stringMatching(/not yet valid.* clock of this host says \S+ \d\d:\d\d UTC: compare it with/);
  expect(await joinCluster(late)).toMatchObject({ code: 1, stderr });
  setClock(late, '+0');
  await eventually(async () => (await joinCluster(late)).code).toBe(0);
  await eventually(() => listNodesOf('after')).toEqual(['n1', 'n2', 'n3']);
});
