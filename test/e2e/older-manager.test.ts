/** A manager that stops at an entry would leave a cluster of one manager without a quorum. */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { runCommand } from '../../src/cli/testing/fake-daemon.ts';
import { isAll } from '../support/tier.ts';
import { beCalm, formCluster, nodeTable } from './cluster.ts';
import { execute, type Host, Hosts, until } from './hosts.ts';
import { commitOf, hasPreviousCommit, previousProgram, releases } from './previous-version.ts';

function planMount(host: Host, mount: string, more = '') {
  const file = join(host.dir, 'compose.yaml');
  writeFileSync(file, `services: { a: { image: busybox, volumes: [${mount}], ${more} } }`);
  return host.cli(['stack', 'deploy', '--dry-run', '--resolve-image', 'never', '-c', file, 'app']);
}

const travelling = '{ type: bind, source: compose.yaml, target: /a, x-mount: files }';

test.skipIf(!releases.every(hasPreviousCommit))('a release becomes a manager only if it reads all tables', async () => {
  const hosts = await Hosts.up({ prefix: 'tsom', network: '10.219.0', count: 3 });
  onTestFinished(() => hosts.down());
  const leader = hosts.host(1);
  await formCluster(hosts, 1, 1);
  await leader.ok(beCalm);
  await leader.ok(['volume', 'create', 'shared']);
  const joinAs = async (role: string) => {
    const token = (await leader.ok(['join-token', role, '-q'])).trim();
    return ['join', '--token', token, `${leader.address}:2377`];
  };
  const nodes = async () => (await nodeTable(leader)).map((node) => `${node.hostname} ${node.status} ${node.manager}`);

  for (const [at, commit] of [commitOf['9e4b1e2'], commitOf['3f7fa91']].entries()) {
    const host = hosts.host(at + 2);
    const program = await previousProgram(commit);
    await host.startEngine(process.execPath, [program, 'daemon', ...host.daemonFlags]);
    expect((await host.cli(await joinAs('manager'))).stderr).toMatch(/cannot be a manager: .* "volume"/);
    await host.ok(await joinAs('worker'));
    await until('the worker is ready', async () => (await nodes()).find((row) => row === `${host.name} Ready `));
  }

  expect((await planMount(leader, './absent:/a')).stderr).toContain('first upgrade tscluster on n2 and n3');
  const onWorkers = 'deploy: { placement: { constraints: [node.role==worker] } }';
  expect((await planMount(leader, travelling, onWorkers)).stdout).toContain('too old for uploaded files on 2 nodes');

  expect((await leader.cli(['node', 'promote', 'n2'])).stderr).toContain('its version does not read "volume"');
  await leader.ok(['node', 'promote', 'n3']);
  await expect.poll(nodes, { interval: 500 }).toEqual(['n1 Ready Leader', 'n2 Ready ', 'n3 Ready Reachable']);
});

test.skipIf(!releases.every(hasPreviousCommit))(
  'a leader of a release never gets a scheduled job, or uploaded files',
  async () => {
    const hosts = await Hosts.up({ prefix: 'crb', network: '10.202.81', count: 2 });
    onTestFinished(() => hosts.down());
    const old = hosts.host(1);
    const program = await previousProgram(commitOf['3f7fa91']);
    await old.startEngine(process.execPath, [program, 'daemon', ...old.daemonFlags]);
    await formCluster(hosts, 2);
    for (const host of hosts.hosts) {
      const { stderr } = await host.cli(['service', 'create', '--no-resolve-image', '--schedule', '@daily', 'busybox']);
      expect(stderr).toMatch(/"schedule".*upgrade tscluster on/);
      expect(await planMount(host, './absent:/a')).toMatchObject({
        code: 0,
        stdout: expect.stringContaining('bind of'),
      });
      expect((await planMount(host, travelling)).stderr).toMatch(/"mounts that travel".*upgrade tscluster on/);
    }
    expect(await old.ok(['service', 'ls', '-q'])).toBe('');
  },
);

if (isAll)
  test.skipIf(!hasPreviousCommit(commitOf['0.4.0']))('0.4.0 never takes a limited access for a full one', async () => {
    const hosts = await Hosts.up({ prefix: 'tsol', network: '10.204.94', count: 3 });
    onTestFinished(() => hosts.down());
    const [first, second, spare] = hosts.hosts;
    const [program, api] = [await previousProgram(commitOf['0.4.0']), ['--api-addr', '0.0.0.0:2376']];
    const listOldArgs = (host: Host) => [program, 'daemon', ...host.daemonFlags, ...api];
    const run = (line: string) => runCommand(line.split(' '), { cwd: hosts.dir, env: {} });
    const create = (host: Host, words: string) => run(`-H unix://${host.socket} access create ${words}`);
    const askToken = (name: string) => run(`--context ./${name}.tar join-token -q manager`);
    const expectLimited = () => expect.poll(async () => (await askToken('ci')).stderr).toContain('Only full access');
    const startOld = (host: Host) => host.startEngine(process.execPath, listOldArgs(host));
    await Promise.all([startOld(first), second.start(api), startOld(spare)]);
    await formCluster(hosts, 2, 2);

    // As the leader, whichever manager is asked.
    for (const host of [first, second])
      expect(await create(host, 'ci --stack shop')).toMatchObject({
        code: 1,
        stderr: expect.stringMatching(/upgrade|needs a newer/),
      });
    expect(await first.ok(['access', 'ls', '--format', '{{.Name}}'])).toBe('');
    expect(await create(second, 'full')).toMatchObject({ code: 0 });
    await first.stop();
    await first.start(api);
    await expect.poll(() => create(first, 'ci --stack shop')).toMatchObject({ code: 0 });
    await expectLimited();
    const token = (await askToken('full')).stdout.trim();
    expect(token).toMatch(/^SWMTKN/);

    // As a client, from a backup, and as a new manager.
    const client = [program, '--context', join(hosts.dir, 'ci.tar'), 'join-token', 'manager'];
    expect((await execute(process.execPath, client)).stderr).toContain('Only full access');
    const refusal = { code: 1, stderr: expect.stringContaining('access limited to stacks') };
    const backup = join(hosts.dir, 'cluster.backup');
    await first.ok(['backup', backup]);
    expect(await spare.cli(['restore', backup], token)).toMatchObject(refusal);
    expect(await spare.cli(['join', '--token', token, `${first.address}:2377`])).toMatchObject(refusal);

    // As a manager that was put back.
    await first.stop();
    await startOld(first).catch(() => {}); // it may stop before it opens its socket
    await expect.poll(() => first.alive).toBe(false);
    expect(first.logTail()).toContain('access limited to stacks');

    // This version restores the limit.
    await second.stop();
    rmSync(join(first.dir, 'data'), { recursive: true });
    await first.start(api);
    await first.ok(['restore', backup], token);
    await expectLimited();
  });
