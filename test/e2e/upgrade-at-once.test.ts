/** The way from any release: all daemons stop, and today's start. A node that is left behind is refused. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { version } from '../../src/lib/installation.ts';
import { defaultDispatcherLimits } from '../../src/manager/dispatcher/limits.ts';
import type { DoctorReport } from '../../src/model/messages/doctor.ts';
import { explainTooOld } from '../../src/model/oldest-peer.ts';
import { hasFewReleases, isAll } from '../support/tier.ts';
import { capture, switchOf } from './capture.ts';
import { containerMap, formCluster, running, taskTable } from './cluster.ts';
import { type Host, Hosts, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';
import { PreviousCluster } from './previous-cluster.ts';
import {
  commitOf,
  connectPrevious,
  getVersion,
  hasPreviousCommit,
  isBefore,
  previousProgram,
  releases,
} from './previous-version.ts';

const place = { prefix: 'tsuo', network: '10.132.1' };
/** The first, CI's, and the newest that cannot upgrade node by node. The fixtures open the state of all. */
const few = [releases[0], commitOf['0.2.0'], releases.at(-2)];
/** CI has the release that leaves the most to adopt: containers under crun, and a tunnel with other rules. */
const commits = isAll ? (hasFewReleases ? few : releases) : [commitOf['0.2.0']];
const managerCount = isAll ? 3 : 1;

/** Follows "From 0.9.0 or earlier" in docs/upgrade.md. */
async function upgradeAllAtOnce(cluster: PreviousCluster): Promise<void> {
  const { managers, workers, nodes } = cluster;
  await cluster.beginPhase('the old daemons stop');
  for (const group of [managers, workers]) await Promise.all(group.map((host) => host.stop()));
  await cluster.beginPhase('the new daemons start');
  for (const group of [workers, managers]) await Promise.all(group.map((host) => cluster.startToday(host)));
  for (const host of nodes) await cluster.awaitReady(host);
}

async function startUnderCrun({ previous, workers, managers }: PreviousCluster): Promise<void> {
  const deploy = `{placement: {constraints: [node.hostname==${workers[0].name}]}, update_config: {monitor: 1s}}`;
  const service = `{image: busybox, command: sleep 1d, runtime: crun, user: "999", stop_grace_period: 0s, deploy: ${deploy}}`;
  await previous.ok(['stack', 'deploy', '-c', '-', 'named'], `services: {crun: ${service}}`);
  await expect.poll(() => running(managers[0], 'named_crun')).toHaveLength(1);
}

/** Restores the release's backup file on the spare host, after the end of the cluster. */
async function restoreElsewhere({ hosts, nodes }: PreviousCluster, file: string): Promise<Host> {
  const token = await hosts.host(1).ok(['join-token', '-q', 'manager']);
  const spare = hosts.host(nodes.length + 1);
  await Promise.all(nodes.map((host) => host.stop()));
  await spare.start();
  await spare.ok(['restore', '--advertise-addr', spare.address, file], token);
  return spare;
}

const listTaskIds = async (host: Host, service: string) => (await taskTable(host, service)).map(({ id }) => id).sort();

test.skipIf(!commits.every(hasPreviousCommit)).for(commits)(
  'an upgrade of all nodes at once from %s loses no request and restarts no container',
  async (commit) => {
    const cluster = await PreviousCluster.start(commit, { ...place, count: managerCount + 3, managerCount });
    const { hosts, nodes, isEncrypted } = cluster;
    const first = hosts.host(1);
    const needsRestart = !isBefore(commit, '0.2.0') && isBefore(commit, '0.4.0');
    if (needsRestart) await startUnderCrun(cluster);
    const backup = commit === commitOf['9e4b1e2'] ? undefined : join(hosts.dir, 'backup'); // it writes none
    if (backup !== undefined) await cluster.previous.ok(['backup', backup]);
    const describeTasks = () =>
      Promise.all([listTaskIds(first, 'web'), containerMap(hosts), cluster.listContainerIds()]);
    const before = await describeTasks();

    const { kinds } = await capture(switchOf(hosts), [], async () => {
      await cluster.expectNewDns(nodes, () => upgradeAllAtOnce(cluster));
      // The tunnel of earlier releases had its routing rules at 5445 and above.
      for (const host of nodes)
        await expect.poll(async () => (await host.run('ip', ['rule'])).stdout).not.toMatch(/^54\d\d:/m);
      await cluster.beginPhase('afterwards');
    });
    expect(await cluster.stopLoad()).toEqual([]);
    expect(kinds.filter((kind) => kind.startsWith('udp/'))).toEqual([isEncrypted ? 'udp/2377' : 'udp/4789']);
    expect(await describeTasks()).toEqual(before);

    await cluster.expectDatabaseMoves();
    if (needsRestart) {
      // A service that names crun keeps it, and the manual's restart gives it what a new task has.
      await first.ok(['service', 'restart', 'named_crun']);
      expect(await first.ok(['exec', 'named_crun.1', 'sh', '-c', 'echo $HOME'])).toBe('/\n');
    }
    cluster.expectCleanLogs();

    if (backup === undefined) return;
    const restored = await restoreElsewhere(cluster, backup);
    expect(await restored.ok(['service', 'ls', '--format', '{{.Name}}'])).toMatch(/^db\n(named_crun\n)?web\n$/);
    expect(await listTaskIds(restored, 'web')).toEqual(expect.arrayContaining(before[0]));
  },
);

test.skipIf(!hasPreviousCommit(commitOf['0.9.0']))(
  'a worker of 0.9.0 gets no session from a new leader, and keeps its tasks until its own upgrade',
  async () => {
    const hosts = await Hosts.up({ ...place, count: 2 });
    onTestFinished(() => hosts.down());
    const [manager, worker] = hosts.hosts;
    const [program] = await Promise.all([previousProgram(commitOf['0.9.0']), serveLocalImages(hosts)]);
    const previous = connectPrevious(program, manager);
    const oldVersion = getVersion(commitOf['0.9.0']);
    const sentence = explainTooOld(oldVersion);
    const graceMs = defaultDispatcherLimits.leaveGraceMs;
    const describeWorker = () =>
      manager.ok(['node', 'inspect', '--format', '{{.Status.State}} {{.Description.Engine.EngineVersion}}', 'n2']);
    const examineWorker = async () => {
      const { problems }: DoctorReport = JSON.parse((await manager.cli(['doctor', '--format', 'json'])).stdout);
      return problems.filter(({ subject }) => subject.name === 'n2');
    };
    const describeTasks = () => Promise.all([listTaskIds(manager, 'web'), containerMap(hosts)]);

    await Promise.all(
      hosts.hosts.map((one) => one.startEngine(process.execPath, [program, 'daemon', ...one.daemonFlags])),
    );
    await formCluster(hosts, 1, 2, ['--data-path', 'plain']);
    await previous.ok(['update', '--node-grace', `${graceMs}ms`]);
    await previous.ok('service create -d --name web --replicas 2 busybox sleep 1d'.split(' '));
    await expect.poll(async () => (await running(manager, 'web')).map(({ node }) => node).sort()).toEqual(['n1', 'n2']);
    const before = await describeTasks();

    await manager.stop();
    await manager.start();
    await until('the refusal', async () => (await describeWorker()) === `disconnected ${oldVersion}\n` || undefined);
    await expect.poll(() => worker.logTail(100)).toContain(sentence);
    await sleep(graceMs + 5_000);
    expect(await describeWorker()).toBe(`disconnected ${oldVersion}\n`);
    expect(await describeTasks()).toEqual(before);
    // It is the only problem of that node, so no other remedy misleads.
    expect(await examineWorker()).toMatchObject([{ code: 'node-outdated', text: `node n2 ${sentence}` }]);

    await worker.stop();
    await worker.start();
    await expect.poll(describeWorker).toBe(`ready ${version}\n`);
    expect(await running(manager, 'web')).toHaveLength(2);
    expect(await describeTasks()).toEqual(before);
    expect((await examineWorker()).map(({ code }) => code)).not.toContain('node-outdated');
  },
);
