/** Upgrades a cluster of real hosts node by node and under load, from each release that may share it. */
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { isTooOld } from '../../src/model/oldest-peer.ts';
import { isAll } from '../support/tier.ts';
import { capture, switchOf } from './capture.ts';
import { containerMap, leaderOf, nodeTable, taskTable } from './cluster.ts';
import { type Host, type Hosts, projectDir, until } from './hosts.ts';
import { PreviousCluster } from './previous-cluster.ts';
import { getVersion, hasPreviousCommit, lastRelease, releases } from './previous-version.ts';

const peers = releases.filter((commit) => !isTooOld(getVersion(commit)));
let cluster: PreviousCluster;
let hosts: Hosts;

async function restart(host: Host): Promise<void> {
  await cluster.beginPhase(`restart of ${host.name}`);
  await host.stop();
  await cluster.startToday(host);
  await cluster.awaitReady(host);
}

const upgrade = (host: Host) => cluster.expectNewDns([host], () => restart(host));

/** Every manager accepts a write, every node runs a new task, and `asked` hear from them all. */
async function useMixedCluster(name: string, asked = cluster.managers): Promise<void> {
  await hosts.host(1).ok(['secret', 'create', name, '-'], 'hello');
  // A follower reads its own copy, and learns of another manager's write a moment later.
  await until('the secret on n2', () => hosts.host(2).ok(['secret', 'inspect', name]));
  const flags = `--name ${name} --mode global-job --mount type=volume,src=${name},dst=/data --secret ${name}`;
  await hosts.host(2).ok(`service create -q ${flags} busybox cat /run/secrets/${name}`.split(' '));
  for (const host of asked) {
    const log = () => host.ok(['service', 'logs', '--raw', name]);
    await until(`five lines on ${host.name}`, async () => (await log()).match(/hello/g)?.length === 5 || undefined);
    for (const kind of ['volume', 'image']) {
      const stdout = expect.stringContaining(kind === 'volume' ? name : 'busybox');
      // A node that does not answer is named in a warning.
      expect(await host.cli([kind, 'ls'])).toMatchObject({ stdout, stderr: '' });
    }
  }
  await hosts.host(3).ok(['service', 'rm', name]);
}

/** Restarts the leader while another manager follows a log. */
async function restartUnderLog(leader: Host): Promise<void> {
  const asked = hosts.host(leader === hosts.host(1) ? 2 : 1);
  const create = `service create -q --name count --stop-grace-period 0s --constraint node.hostname==${leader.name}`;
  await asked.ok([...create.split(' '), 'busybox', 'sh', '-c', 'while :; do echo $((i=i+1)); sleep 1; done']);
  const following = asked.cli(['service', 'logs', '--raw', '-f', 'count']);
  await restart(leader);
  const log = () => until('the log', () => asked.ok(['service', 'logs', '--raw', 'count']));
  const written = await log();
  await until('further lines', async () => (await log()).length > written.length + 15 || undefined);
  await asked.ok(['service', 'rm', 'count']);
  const { stdout, stderr } = await following;
  expect([stdout.slice(0, written.length), stderr]).toEqual([written, '']);
}

/** A node gets a new certificate for each role. As a manager it decides what may be stored. */
async function changeRoles(old: Host): Promise<void> {
  const first = hosts.host(1);
  const becomes = (status: string) =>
    until(`${old.name} is "${status}"`, async () => {
      const { manager } = (await nodeTable(first)).find(({ hostname }) => hostname === old.name) ?? {};
      const isManager = (await old.ok(['info', '--format', '{{.Swarm.ControlAvailable}}'])).trim() === 'true';
      return (manager === status && isManager === (status !== '')) || undefined;
    });
  await first.ok(['node', 'promote', old.name]);
  await becomes('Reachable');
  await useMixedCluster('old-manager', [old]);
  expect(await first.cli(['volume', 'create', 'shared'])).toMatchObject({ code: 0, stderr: '' });
  await first.ok(['node', 'demote', old.name]);
  await becomes('');
}

// CI has the last release. `test:release` has them all.
test.for(isAll ? peers : [lastRelease])(
  'an upgrade of five nodes from %s, one after the other, loses no request and restarts no container',
  async (commit, context) => {
    if (!hasPreviousCommit(commit)) {
      const note = `The upgrade is NOT tested: it needs commit ${commit}. Use a full clone (git fetch --unshallow).`;
      process.stderr.write(`${note}\n`);
      return context.skip(note);
    }
    cluster = await PreviousCluster.start(commit, { prefix: 'tsup', network: '10.132.0', count: 5, managerCount: 3 });
    hosts = cluster.hosts;
    const deploy = ['stack', 'deploy', '-q', '-c', join(projectDir, 'stacks/hello.yml'), 'hello'];
    await cluster.previous.ok(deploy);
    const [before, idsBefore] = [await containerMap(hosts), await cluster.listContainerIds()];
    const leader = await leaderOf(hosts, hosts.host(1));

    for (const host of [hosts.host(4), ...cluster.managers.filter((one) => one !== leader)]) await upgrade(host);
    await useMixedCluster('old-leader');
    await upgrade(leader);
    await useMixedCluster('old-worker');
    await changeRoles(hosts.host(5));
    await upgrade(hosts.host(5));
    expect(await cluster.listContainerIds()).toEqual(idsBefore);
    await hosts.host(1).ok(deploy);

    await restart(hosts.host(4));
    await restartUnderLog(await leaderOf(hosts, leader));
    const { kinds } = await capture(switchOf(hosts), [], () => cluster.beginPhase('afterwards'));
    expect(kinds.filter((kind) => kind.startsWith('udp/'))).toEqual(['udp/2377']);
    expect(await cluster.stopLoad()).toEqual([]);

    // A manager can go back: the previous version reads the files that this one wrote.
    await leader.stop();
    await cluster.startPrevious(leader);
    await cluster.awaitReady(leader, getVersion(commit));
    const listServices = () => leader.ok(['service', 'ls', '--format', '{{.Name}}']);
    const lasting = 'db\nhello_ticker\nhello_web\nweb\n';
    await until('the end of the jobs', async () => (await listServices()) === lasting || undefined);
    expect(await containerMap(hosts)).toBe(before);
    expect(await taskTable(leader, 'web')).toHaveLength(5);
    await cluster.expectDatabaseMoves();
    cluster.expectCleanLogs();
  },
);
