/** Volumes keep their homes through an upgrade from each release without claims and an old backup. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { isAll } from '../../support/tier.ts';
import { beCalm, containerMap, formCluster, running } from '../cluster.ts';
import { type Host, Hosts, until } from '../hosts.ts';
import { serveLocalImages } from '../images.ts';
import {
  commitOf,
  connectPrevious,
  hasPreviousCommit,
  isBefore,
  previousProgram,
  releases,
} from '../previous-version.ts';

const commits = isAll ? releases.filter((commit) => isBefore(commit, '0.2.0')) : [commitOf.d540bd71];

test.skipIf(!commits.every(hasPreviousCommit)).for(commits)('the volumes of %s get their claims', async (commit) => {
  const hosts = await Hosts.up({ prefix: 'tscu', network: '10.204.46', count: 3 });
  onTestFinished(() => hosts.down());
  const [previous] = await Promise.all([previousProgram(commit), serveLocalImages(hosts)]);
  const manager = hosts.host(1);
  const ok = (line: string) => until(line, () => manager.ok(line.split(' ')));
  const old = connectPrevious(previous, manager);
  const runOld = (line: string) => until(line, () => old.ok(line.split(' ')));
  const eventually = <T>(read: () => T) => expect.poll(read, { interval: 500 });
  const startOld = (host: Host) => host.startEngine(process.execPath, [previous, 'daemon', ...host.daemonFlags]);
  const runsOn = (name: string, node: string) => eventually(() => running(manager, name)).toMatchObject([{ node }]);
  const unpin = (name: string, node: string) =>
    runOld(`service update -d --constraint-rm node.hostname==${node} ${name}`);
  /** Each start adds a line to its volume. */
  const create = async (name: string, volume: string, node: string) => {
    const flags = `--name ${name} --stop-grace-period 0s --constraint node.hostname==${node} --mount source=${volume},target=/d`;
    await old.ok([
      ...`service create -d ${flags} busybox sh -c`.split(' '),
      `echo ${name} >> /d/starts; exec sleep 1d`,
    ]);
    await runsOn(name, node);
  };
  const starts = (host: number, volume: string) =>
    eventually(() =>
      readFileSync(join(hosts.host(host).dir, `data/worker/volumes/${volume}/_data/starts`), 'utf8')
        .trim()
        .split('\n'),
    );
  const homes = () =>
    eventually(async () => (await ok('volume ls --format {{.Name}}:{{.Node}}:{{.HomeOf}}')).trim().split('\n'));

  await Promise.all(hosts.hosts.map(startOld));
  await formCluster(hosts, 1, 3, ['--data-path', 'plain']);
  await manager.ok(beCalm);
  for (const [name, volume, node] of [
    ['db', 'data', 'n2'],
    ['app', 'split', 'n2'],
    ['worker', 'split', 'n3'],
    ['idle', 'idle', 'n2'],
  ]) {
    await create(name, volume, node);
    await unpin(name, node);
  }
  await runOld('service scale idle=0');
  await eventually(() => running(manager, 'idle')).toEqual([]);
  const backup = join(hosts.dir, 'backup');
  if (commit !== commitOf['9e4b1e2']) {
    // The restored manager waits this long for its earlier self.
    await ok('update --node-grace 30s');
    await runOld(`backup ${backup}`);
    await manager.ok(beCalm);
  }

  const before = await containerMap(hosts);
  for (const host of hosts.hosts) await host.stop();
  for (const host of hosts.hosts.toReversed()) await host.start();
  await homes().toEqual(['data:n2:db.1', expect.stringContaining('idle:n2:'), 'split:n2:app.1', 'split:n3:worker.1']);
  expect(await containerMap(hosts)).toBe(before);
  expect((await manager.cli(['service', 'ls'])).stderr).toContain('does not see the files that worker.1 has');
  await ok('service scale -d idle=1');
  await starts(2, 'idle').toEqual(['idle', 'idle']);
  await ok('service update -d --force worker');
  await starts(3, 'split').toEqual(['worker', 'worker']);

  if (commit === commitOf['9e4b1e2']) return; // it has no backups

  await ok('volume move data n3');
  await starts(3, 'data').toEqual(['db', 'db']);
  await ok('volume rm --node n2 data');
  const token = await ok('join-token --quiet manager');
  await ok('leave --force');
  await manager.ok(['restore', '--advertise-addr', manager.address, backup], token);
  await starts(3, 'data').toEqual(['db', 'db', 'db']);
  await homes().toEqual(expect.arrayContaining(['data:n3:db.1', 'split:n2:app.1', 'split:n3:worker.1']));
});
