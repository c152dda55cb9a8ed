/** Upgrades a cluster of real hosts from a release, node by node and under load. */
import { mkdtempSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, test } from 'vitest';
import { version } from '../../src/lib/installation.ts';
import type { Problem } from '../../src/model/problem.ts';
import { isCrunBefore, wrapCrun } from '../fixtures/crun.ts';
import { isAll } from '../support/tier.ts';
import { capture, switchOf } from './capture.ts';
import {
  beCalm,
  containerMap,
  containers,
  formCluster,
  leaderOf,
  nodeTable,
  page,
  running,
  taskTable,
} from './cluster.ts';
import { execute, type Host, Hosts, tscluster, until } from './hosts.ts';
import { serveLocalImages, serveWhoami } from './images.ts';
import { failuresOf, Load } from './load.ts';
import {
  commitOf,
  hasPreviousCommit,
  isBefore,
  lastRelease,
  previousProgram,
  previousVersion,
  releases,
} from './previous-version.ts';

let hosts: Hosts;
let previous: string;
let crunFolder: string;
const loads: Load[] = [];

afterEach(async () => {
  await Promise.allSettled(loads.splice(0).map((load) => load.stop()));
  await hosts?.down();
});

/** n4 finds a crun that works, which the releases before 0.4.0 make their default. No setting names it. */
function startDaemon(host: Host, program: string): Promise<void> {
  const env = host.name === 'n4' ? [`PATH=${crunFolder}:${process.env['PATH']}`] : [];
  return host.startEngine('env', [...env, process.execPath, program, 'daemon', ...host.daemonFlags]);
}

const startPrevious = (host: Host) => startDaemon(host, previous);
const hasClaimsAndTunnel = (commit: string) => !isBefore(commit, '0.2.0');
/** Lists the services that a release before 0.4.0 has started under crun as this one would not. */
function listOutdated(commit: string): readonly string[] {
  if (!isBefore(commit, '0.4.0')) return [];
  return [...(isCrunBefore(21) ? ['db', 'web'] : []), ...(isCrunBefore(9) ? ['named_crun'] : [])].sort();
}
const namesFile = (host: Host, name: string) => readFileSync(join(host.dir, 'data/network/names', name), 'utf8');

async function startPreviousCluster(commit: string): Promise<void> {
  hosts = await Hosts.up({ prefix: 'tsup', network: '10.132.0', count: 5 });
  [previous] = await Promise.all([previousProgram(commit), serveLocalImages(hosts)]);
  await serveWhoami(hosts);
  crunFolder = mkdtempSync(join(hosts.dir, 'bin-'));
  if (hasClaimsAndTunnel(commit)) wrapCrun(crunFolder);
  await Promise.all(hosts.hosts.map(startPrevious));
  await formCluster(hosts, 3, 5, hasClaimsAndTunnel(commit) ? ['--data-path', 'encrypted'] : []);
  const first = hosts.host(1);
  await first.ok(beCalm);
  await first.ok(['network', 'create', 'shop']);
  await first.ok('service create -d --name web --mode global --network shop -p 8080:80 whoami'.split(' '));
  await until('five tasks', async () => (await running(first, 'web')).length === 5 || undefined);
  for (const host of hosts.hosts) {
    await isReady(host, previousVersion);
    await until(`the port on ${host.name}`, () => page(host.address, 8080));
  }
}

/** A task on n4 that only its volume keeps there. */
async function startDatabase(): Promise<void> {
  const ok = (line: string) => hosts.host(1).ok(line.split(' '));
  const flags =
    '--stop-grace-period 0s --update-monitor 1s --constraint node.hostname==n4 --mount source=rows,target=/d';
  await ok(`service create -q --name db ${flags} busybox sleep 1d`);
  await ok('service update -q --constraint-rm node.hostname==n4 db');
  await addRow('before');
}

/** Gives all rows. */
function addRow(row: string): Promise<string> {
  return hosts.host(1).ok(['exec', 'db.1', 'sh', '-c', `echo ${row} >>/d/rows; cat /d/rows`]);
}

/** This version knows whose volume it is, and takes the files along. */
async function expectDatabaseMoves(): Promise<void> {
  const first = hosts.host(1);
  expect(await first.ok(['volume', 'ls', '--format', '{{.Name}}:{{.Node}}:{{.HomeOf}}'])).toContain('rows:n4:db.1\n');
  await first.ok(['volume', 'move', 'rows', 'n5']);
  await expect.poll(() => running(first, 'db')).toMatchObject([{ node: 'n5' }]);
  expect(await addRow('after')).toBe('before\nupgraded\nafter\n');
}

async function startUnderCrun(): Promise<void> {
  const deploy = '{placement: {constraints: [node.hostname==n4]}, update_config: {monitor: 1s}}';
  const service = `{image: busybox, command: sleep 1d, runtime: crun, user: "999", stop_grace_period: 0s, deploy: ${deploy}}`;
  await hosts.host(1).ok(['stack', 'deploy', '-d', '-c', '-', 'named'], `services: {crun: ${service}}`);
  await until('a task under crun', async () => (await running(hosts.host(1), 'named_crun'))[0]);
}

/** The services for which `manager` advises a restart. */
async function listAdvised(manager: Host): Promise<readonly string[]> {
  const { stdout } = await execute('curl', [
    '-s',
    '--unix-socket',
    manager.socket,
    'http://localhost/tscluster/problems',
  ]);
  const problems: readonly Problem[] = JSON.parse(stdout);
  return problems.flatMap(({ code, subject }) => (code === 'restart-needed' ? subject.name : [])).sort();
}

/** A service that names crun keeps it, and needs a restart only for an inherited OOM score. */
async function expectRestartsAdvised(manager: Host, commit: string): Promise<void> {
  const expected = listOutdated(commit);
  await expect.poll(() => listAdvised(manager)).toEqual(expected);
  const { stderr } = await manager.cli(['service', 'ls']);
  for (const name of expected) expect(stderr).toContain(`"tscluster service restart ${name}"`);
}

/** `db` has moved, so only `web` still has its old container. */
async function expectRestartMends(manager: Host, commit: string): Promise<void> {
  const { DefaultRuntime, Runtimes } = JSON.parse(await hosts.host(4).ok(['info', '--format', '{{json .}}']));
  expect([DefaultRuntime, Object.keys(Runtimes).sort()]).toEqual([
    isCrunBefore(21) ? 'runc' : 'crun',
    ['crun', 'runc'],
  ]);
  await manager.ok(['service', 'restart', 'named_crun']);
  await expect.poll(() => listAdvised(manager)).toEqual(listOutdated(commit).filter((name) => name === 'web'));
  expect(await manager.ok(['exec', 'named_crun.1', 'sh', '-c', 'echo $HOME'])).toBe('/\n');
}

/** Requests to the published port of every host, and by name from a container on every host. */
async function startLoad(): Promise<void> {
  loads.push(
    new Load(
      undefined,
      hosts.hosts.map(({ address }) => ({ kind: 'http', host: address, port: 8080 })),
    ),
  );
  for (const host of hosts.hosts) {
    const [pid] = (await containers(hosts, host)).values();
    loads.push(new Load(`/proc/${pid}/ns/net`, [{ kind: 'http', name: 'web', port: 80 }]));
  }
}

function isReady(host: Host, expected: string): Promise<true> {
  const line = ['node', 'ls', '--format', '{{.Hostname}} {{.Status}} {{.EngineVersion}} {{.ManagerStatus}}'];
  return until(`${host.name} is ready with ${expected}`, async () => {
    const table = await hosts.host(1).ok(line);
    return (table.includes(`${host.name} Ready ${expected} `) && !table.includes('Unreachable')) || undefined;
  });
}

/** Returns how many ms the daemon took to stop. */
async function restart(host: Host): Promise<number> {
  await Promise.all(loads.map((load) => load.phase(`restart of ${host.name}`)));
  const began = performance.now();
  await host.stop();
  const stopMs = Math.round(performance.now() - began);
  await startDaemon(host, tscluster);
  await isReady(host, version);
  return stopMs;
}

async function upgrade(host: Host): Promise<void> {
  const names = namesFile(host, 'names.pid');
  await restart(host);
  await until('a new DNS process', async () => namesFile(host, 'names.pid') !== names || undefined);
}

/** Every manager accepts a write, every node runs a new task, and `asked` hear from them all. */
async function useMixedCluster(name: string, commit: string, asked = hosts.hosts.slice(0, 3)): Promise<void> {
  await hosts.host(1).ok(['secret', 'create', name, '-'], 'hello');
  // A follower reads its own copy, and learns of another manager's write a moment later.
  await until('the secret on n2', () => hosts.host(2).ok(['secret', 'inspect', name]));
  await hosts
    .host(2)
    .ok([
      'service',
      'create',
      '-q',
      '--name',
      name,
      '--mode',
      'global-job',
      '--mount',
      `type=volume,src=${name},dst=/data`,
      '--secret',
      name,
      'busybox',
      'cat',
      `/run/secrets/${name}`,
    ]);
  for (const host of asked) {
    const log = () => host.ok(['service', 'logs', '--raw', name]);
    await until(`five lines on ${host.name}`, async () => (await log()).match(/hello/g)?.length === 5 || undefined);
    if (commit === commitOf['9e4b1e2']) continue; // it lists neither volumes nor images
    for (const kind of ['volume', 'image']) {
      const stdout = expect.stringContaining(kind === 'volume' ? name : 'busybox');
      // A node that does not answer is named in a warning.
      expect(await host.cli([kind, 'ls'])).toMatchObject({ stdout, stderr: '' });
    }
  }
  await hosts.host(3).ok(['service', 'rm', name]);
}

/** Restarts the leader while another manager follows a log. Returns what `restart` does. */
async function restartUnderLog(leader: Host): Promise<number> {
  const asked = hosts.host(leader === hosts.host(1) ? 2 : 1);
  const create = `service create -q --name count --stop-grace-period 0s --constraint node.hostname==${leader.name}`;
  await asked.ok([...create.split(' '), 'busybox', 'sh', '-c', 'while :; do echo $((i=i+1)); sleep 1; done']);
  const following = asked.cli(['service', 'logs', '--raw', '-f', 'count']);
  const stopMs = await restart(leader);
  const log = () => until('the log', () => asked.ok(['service', 'logs', '--raw', 'count']));
  const written = await log();
  await until('further lines', async () => (await log()).length > written.length + 15 || undefined);
  await asked.ok(['service', 'rm', 'count']);
  const { stdout, stderr } = await following;
  expect([stdout.slice(0, written.length), stderr]).toEqual([written, '']);
  return stopMs;
}

/** A node gets a new certificate for each role. As a manager it decides what may be stored. */
async function changeRoles(old: Host, commit: string): Promise<void> {
  const first = hosts.host(1);
  const becomes = (status: string) =>
    until(`${old.name} is "${status}"`, async () => {
      const { manager } = (await nodeTable(first)).find(({ hostname }) => hostname === old.name) ?? {};
      const isManager = (await old.ok(['info', '--format', '{{.Swarm.ControlAvailable}}'])).trim() === 'true';
      return (manager === status && isManager === (status !== '')) || undefined;
    });
  await first.ok(['node', 'promote', old.name]);
  await becomes('Reachable');
  await useMixedCluster('old-manager', commit, [old]);
  const { stderr } = await first.cli(['volume', 'create', 'shared']);
  if (commit === commitOf['9e4b1e2']) expect(stderr).toContain(`upgrade tscluster on ${old.name},`);
  else expect(stderr).toBe('');
  await first.ok(['node', 'demote', old.name]);
  await becomes('');
}

async function containerIds(): Promise<readonly string[]> {
  const tasks = (await running(hosts.host(1), 'web')).map(({ id }) => id).sort();
  const format = '{{.Status.ContainerStatus.ContainerID}}';
  return (await hosts.host(1).ok(['inspect', '--type', 'task', '--format', format, ...tasks])).trim().split('\n');
}

// CI has the last release. `test:release` has them all.
test.for(isAll ? releases : [lastRelease])(
  'an upgrade of five nodes from %s loses no request and restarts no container',
  async (commit, context) => {
    if (!hasPreviousCommit(commit)) {
      const note = `The upgrade is NOT tested: it needs commit ${commit}. Use a full clone (git fetch --unshallow).`;
      process.stderr.write(`${note}\n`);
      return context.skip(note);
    }
    await startPreviousCluster(commit);
    const idsBefore = await containerIds();
    await startLoad();
    if (hasClaimsAndTunnel(commit)) await Promise.all([startDatabase(), startUnderCrun()]);
    const before = await containerMap(hosts);
    const leader = await leaderOf(hosts, hosts.host(1));
    const followers = hosts.hosts.slice(0, 3).filter((host) => host !== leader);
    const began = performance.now();

    for (const host of [hosts.host(4), ...followers]) await upgrade(host);
    await useMixedCluster('old-leader', commit);
    if (hasClaimsAndTunnel(commit)) for (const host of followers) await expectRestartsAdvised(host, commit);
    await upgrade(leader);
    await useMixedCluster('old-worker', commit);
    await changeRoles(hosts.host(5), commit);
    await upgrade(hosts.host(5));
    expect(await containerIds()).toEqual(idsBefore);

    const seconds = ((performance.now() - began) / 1000).toFixed(1);
    const stopsMs = [await restart(hosts.host(4)), await restartUnderLog(await leaderOf(hosts, leader))];
    const seen = await capture(switchOf(hosts), [], () => Promise.all(loads.map((load) => load.phase('afterwards'))));
    const paths = seen.kinds.filter((kind) => kind.startsWith('udp/'));
    expect(paths).toEqual([hasClaimsAndTunnel(commit) ? 'udp/2377' : 'udp/4789']);
    const odd = (await Promise.all(loads.map((load) => load.stop()))).flat();
    process.stdout.write(
      `upgrade: ${seconds} s; slow or lost requests: ${odd.length}; a worker and the leader stop in ${stopsMs.join(' and ')} ms\n`,
    );
    expect(failuresOf(odd)).toEqual([]);
    for (const host of hosts.hosts) expect(host.logTail(10_000)).not.toMatch(/malformed|unreadable/);

    // A manager can go back: the previous version reads the files that this one wrote.
    await leader.stop();
    await startPrevious(leader);
    await isReady(leader, previousVersion);
    const services = hasClaimsAndTunnel(commit) ? 'db\nnamed_crun\nweb\n' : 'web\n';
    await until(
      'the end of the jobs',
      async () => (await leader.ok(['service', 'ls', '--format', '{{.Name}}'])) === services || undefined,
    );
    expect(await containerMap(hosts)).toBe(before);
    expect(await taskTable(leader, 'web')).toHaveLength(5);
    if (hasClaimsAndTunnel(commit)) {
      expect(await addRow('upgraded')).toBe('before\nupgraded\n');
      await expectDatabaseMoves();
      await expectRestartMends(followers[0], commit);
    }
    // Warnings of Node.js and V8 are the lines that do not begin with our time stamp.
    const lines = hosts.hosts.flatMap((host) => `${host.logTail(10_000)}\n${namesFile(host, 'names.log')}`.split('\n'));
    const ofFirstRelease = ['Error: unrecognized flag --interrupt-budget=20000', 'Try --help for options'];
    expect(lines.filter((line) => !/^(\d{4}-\d\d-\d\dT|$)/.test(line) && !ofFirstRelease.includes(line))).toEqual([]);
  },
);
