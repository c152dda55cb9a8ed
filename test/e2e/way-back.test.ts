/** The way back from a later release that has stored something new, on the cluster's own hosts. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { beCalm, containerMap, containers, formCluster, nodeTable, page, running } from './cluster.ts';
import { untilManagers } from './disasters.ts';
import { Hosts, nodeFlags, until } from './hosts.ts';
import { serveLocalImages, serveWhoami } from './images.ts';
import { laterLabel, laterProgram } from './later-version.ts';
import { failuresOf, Load } from './load.ts';

let hosts: Hosts;

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tswb', network: '10.96.152', count: 3 });
  await serveLocalImages(hosts);
  await serveWhoami(hosts);
});
afterAll(() => hosts?.down());

test('managers that cannot read their state go back by one restore, with no container stopped and no node twice', async () => {
  const [first, later] = [hosts.host(1), laterProgram(hosts.dir)];
  for (const host of hosts.hosts)
    await host.startEngine(process.execPath, [...nodeFlags, later, 'daemon', ...host.daemonFlags]);
  await formCluster(hosts, 3);
  await first.ok(beCalm);
  await first.ok(['service', 'create', '--name', 'web', '--replicas', '3', '--publish', '8080:80', 'whoami']);
  const [token, file] = [await first.ok(['join-token', '-q', 'manager']), join(hosts.dir, 'before.backup')];
  await first.ok(['backup', file]);

  // One container is newer than the backup, and has its spec.
  await first.ok(['service', 'update', '--label-add', `${laterLabel}=1`, 'web']);
  const earlier = new Set((await running(first, 'web')).map(({ id }) => id));
  const [pid] = (await containers(hosts, hosts.host(2))).values();
  process.kill(pid, 'SIGKILL');
  await until('it is replaced', async () => {
    const ids = (await running(first, 'web')).map(({ id }) => id);
    return (ids.length === 3 && ids.some((id) => !earlier.has(id))) || undefined;
  });
  const answers = new Set<string>();
  await until('all three answer', async () => {
    const answer = await page(first.address, 8080);
    return (answer !== undefined && answers.add(answer).size === 3) || undefined;
  });
  const listIds = async () => (await nodeTable(first)).map(({ id }) => id);
  const [ids, before] = [await listIds(), await containerMap(hosts)];
  const load = new Load(undefined, [{ kind: 'http', host: first.address, port: 8080 }]);
  await load.phase('the way back');

  await Promise.all(hosts.hosts.map((host) => host.stop()));
  await Promise.all(hosts.hosts.map((host) => host.start()));
  expect((await first.cli(['service', 'ls'])).stderr).toMatch(/this manager waits.*later services.*tscluster restore/);
  const asked = await first.cli(['restore', file], token);
  expect([asked.code, asked.stderr]).toEqual([1, expect.stringMatching(/service web gets its earlier.*--force/s)]);
  await first.ok(['restore', '--force', file], token);
  await untilManagers(first, 3);
  await hosts.host(3).ok(['config', 'create', 'after', '-'], 'x');

  expect(failuresOf(await load.stop())).toEqual([]);
  expect([await listIds(), await containerMap(hosts)]).toEqual([ids, before]);
  expect(await first.ok(['service', 'inspect', 'web'])).not.toContain(`"${laterLabel}"`);
});
