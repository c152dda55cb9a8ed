/** The loss of managers, with real daemons. The tests share one cluster, in this order. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { findProgram } from '../../src/worker/system/programs.ts';
import { containerMap, containers, leaderOf, nodeTable } from './cluster.ts';
import { backupUnderLoad, configNames, prepare, recoveryReport, untilFollowing, untilManagers } from './disasters.ts';
import { execute, Hosts, until } from './hosts.ts';
import { failuresOf, Load } from './load.ts';

let hosts: Hosts;

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tsrec', network: '10.96.16', count: 5 });
  await prepare(hosts);
});
afterAll(() => hosts?.down());

test('one manager of three recovers without touching a container, and the others rejoin it', async () => {
  const [survivor, lost] = [hosts.host(1), [hosts.host(2), hosts.host(3)]];
  expect((await survivor.cli(['recover', '--force'])).stderr).toContain('there is nothing to recover');
  await survivor.ok(['config', 'create', 'before', '-'], 'x');
  const before = await containerMap(hosts);
  const load = new Load(undefined, [{ kind: 'http', host: survivor.address, port: 8080 }]);
  await load.phase('loss and recovery');

  await Promise.all(lost.map((host) => host.losePower()));
  const report = await recoveryReport(survivor);
  expect(report).toMatch(/n1 .*newest data/);
  expect(report.match(/no answer/g)).toHaveLength(2);
  expect((await survivor.cli(['leave'])).stderr).toContain('tscluster recover');
  await survivor.ok(['recover', '--force']);
  await survivor.ok(['config', 'create', 'after', '-'], 'x');
  await untilFollowing(hosts.host(4), survivor);
  expect(failuresOf(await load.stop())).toEqual([]);

  await Promise.all(lost.map((host) => host.start(['--boot-id', 'next']))); // a majority of the old group
  await untilManagers(survivor, 3);
  for (const host of lost)
    await until('one history', async () => (await configNames(host)).join() === 'after,before' || undefined);
  expect(await containerMap(hosts)).toBe(before);
});

test('service create succeeds although the leader stops while it waits', async () => {
  const leader = await leaderOf(hosts, hosts.host(1));
  const asked = hosts.host(leader.index === 2 ? 3 : 2);
  const creating = asked.cli(['service', 'create', '--name', 'late', '--constraint', 'node.labels.go==yes', 'nginx']);
  await until('the service is stored', () => asked.ok(['service', 'inspect', 'late']));
  await leader.stop('SIGKILL');
  await until('a new leader writes', () => asked.ok(['node', 'update', '--label-add', 'go=yes', asked.name]));
  await leader.start(leader.index === 1 ? [] : ['--boot-id', 'next']);
  expect(await creating).toMatchObject({ code: 0 });
  await untilManagers(leader, 3);
});

test('a backup taken under load restores every acknowledged write on a new host, which finds the worker', async () => {
  const [worker, spare] = [hosts.host(4), hosts.host(5)];
  await spare.start();
  const { file, token, acknowledged } = await backupUnderLoad(hosts, 60);
  expect(await spare.ok(['backup', 'verify', file], token)).toContain('can be restored');
  expect((await spare.cli(['restore', file], token)).stderr).toContain('still has a running manager');
  const before = await containers(hosts, worker);

  await Promise.all(hosts.hosts.slice(0, 3).map((host) => host.losePower()));
  await spare.ok(['restore', file], token);
  expect(await configNames(spare)).toEqual(expect.arrayContaining(acknowledged));
  await untilFollowing(worker, spare);
  expect(await containers(hosts, worker)).toEqual(before);
});

const withDocker = test.skipIf(findProgram('docker') === undefined);

withDocker(
  "an old manager joins the restored cluster, and Docker's --force-new-cluster recovers from its loss",
  async () => {
    const [old, manager] = [hosts.host(2), hosts.host(5)];
    await old.start(['--boot-id', 'third']);
    await untilManagers(manager, 2);
    expect((await manager.cli(['node', 'ls'])).stderr).toContain('with two managers');
    await until('both managers vote', () => old.ok(['config', 'create', 'both', '-'], 'x'));
    await old.losePower();
    await recoveryReport(manager);
    const forced = await execute('docker', ['-H', `unix://${manager.socket}`, 'swarm', 'init', '--force-new-cluster']);
    expect(forced).toMatchObject({ code: 0 });
    await manager.ok(['node', 'demote', 'n1', 'n2', 'n3']);
    for (const name of ['n1', 'n2', 'n3'])
      await until('it is demoted', () => manager.ok(['node', 'rm', '--force', name]));
    expect((await nodeTable(manager)).map(({ hostname }) => hostname)).toEqual(['n4', 'n5']);
  },
);

test('what the last manager prints when it leaves brings the cluster back, with its newest write', async () => {
  const manager = hosts.host(5);
  await manager.ok(['config', 'create', 'newest', '-'], 'x');
  const advice = await manager.ok(['leave', '--force']);
  const [, file = '', token = ''] = /tscluster restore (\S+).*(SWMTKN\S+)/s.exec(advice) ?? [];
  await manager.ok(['restore', file], token);
  expect(await configNames(manager)).toContain('newest');
  await untilFollowing(hosts.host(4), manager);
});
