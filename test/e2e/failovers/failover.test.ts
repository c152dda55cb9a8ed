/** Drains and silent nodes, with real daemons. The tests share one cluster. */
import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { isAll } from '../../support/tier.ts';
import { beCalm, containers, nodeTable, running, taskTable } from '../cluster.ts';
import { type Host, Hosts, until } from '../hosts.ts';
import { failuresOf, Load } from '../load.ts';
import { createOn, cutApart, type Heal, prepareStorms, setAvailability, stall, untilReady } from '../storms.ts';

let hosts: Hosts;
let first: Host;
let workers: readonly [Host, Host];
let heals: Heal[] = [];

/** Short enough to wait for, and long enough for a healthy daemon on a busy machine. */
const graceMs = 6_000;
const beWatchful = ['update', '--node-grace', `${graceMs}ms`];
/** Takes a second to become healthy. */
const slowStart = ['--health-cmd', ':', '--health-interval', '1s', '--health-timeout', '1m'];

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tsfo', network: '10.96.31', count: 5 });
  await prepareStorms(hosts);
  first = hosts.host(1);
  workers = [hosts.host(4), hosts.host(5)];
});
afterEach(async () => {
  await first.ok(beCalm);
  await heal();
  await first.ok(['service', 'rm', 'web']);
  await setAvailability(first, 'active', workers);
  await first.ok(['update', '--failover-brake', '30s']);
});
afterAll(() => hosts?.down());

async function heal(): Promise<void> {
  for (const one of heals) await one();
  heals = [];
  await untilReady(hosts, first);
}

async function requestsTo(targets: readonly Host[], port: number): Promise<Load> {
  for (const { address } of targets) await until(`${address} answers`, () => fetch(`http://${address}:${port}/`));
  const load = new Load(
    undefined,
    targets.map(({ address }) => ({ kind: 'http', host: address, port })),
  );
  await load.phase('before');
  return load;
}

const statusOf = async ({ name }: Host) => (await nodeTable(first)).find(({ hostname }) => hostname === name)?.status;
const untilDown = (host: Host) => until('it is down', async () => (await statusOf(host)) === 'Down' || undefined);

test.each(
  [
    ['a drain', 3, 8081, ['--availability', 'drain']],
    ['an eviction', 1, 8082, ['--label-add', 'busy=yes']],
  ].slice(0, isAll ? undefined : 1),
)('%s loses no request (replicas: %i)', async (_, replicas, port, change) => {
  const flags = [...slowStart, '--constraint', 'node.labels.busy!=yes'];
  await createOn(hosts, { name: 'web', replicas, port, on: [workers[0]], flags });
  const load = await requestsTo([first, workers[0]], port);
  await first.ok(['node', 'update', ...change, workers[0].name]);
  await until('the node is empty', async () => (await containers(hosts, workers[0])).size === 0 || undefined);
  await load.phase('after');
  expect(failuresOf(await load.stop())).toEqual([]);
  expect(await running(first, 'web')).toHaveLength(replicas);
});

test('rebalancing spreads the replicas and loses no request', async () => {
  const flags = [...slowStart, '--constraint', 'node.role==worker', '--update-monitor', '100ms'];
  await createOn(hosts, { name: 'web', replicas: 4, port: 8080, on: [workers[0]], flags });
  const load = await requestsTo([first, workers[0]], 8080);
  expect(await first.ok(['rebalance', '--dry-run'])).toContain(`from ${workers[0].name} to ${workers[1].name}`);
  expect(await hosts.host(2).ok(['rebalance', 'web'])).toContain('Moved 2 tasks.');
  await load.phase('after');
  expect(failuresOf(await load.stop())).toEqual([]);
  expect((await containers(hosts, workers[1])).size).toBe(2);
  expect(await first.ok(['rebalance'])).toContain('Nothing to move.');
});

test('when the managers lose both workers, one task moves at once, and the others node by node', async () => {
  await createOn(hosts, { name: 'web', replicas: 4, port: 8083, on: workers });
  await first.ok([...beWatchful, '--failover-brake', '1h']);
  heals.push(await cutApart(hosts.hosts.slice(0, 3), workers));
  for (const worker of workers) await untilDown(worker);
  await until('one task runs', async () => (await running(first, 'web')).length > 0 || undefined);
  await first.ok(beCalm);
  expect(await taskTable(first, 'web')).toHaveLength(5);
  const { stdout, stderr } = await first.cli(['node', 'ls']);
  expect(stdout.match(/Down \(failover braked\)/g)).toHaveLength(2);
  expect(stderr).toContain('many nodes fell silent together');

  await first.ok(['update', '--failover-brake', '1s']);
  await until('all tasks run', async () => (await running(first, 'web')).length === 4 || undefined);
  const events = await first.ok(['events', '--since', '1h', '--until', '0s', '--filter', 'type=node']);
  expect(events.match(/brake\.new=\w+/g)?.join(' ')).toBe('brake.new=on brake.new=on brake.new=off brake.new=off');
});

test('a task on a silent node keeps its traffic while its service has no other', async () => {
  await createOn(hosts, { name: 'web', replicas: 1, port: 8084, on: [workers[0]], flags: ['--failover-delay', '1h'] });
  await first.ok(beWatchful);
  const load = await requestsTo([first, workers[1]], 8084);
  heals.push(stall([workers[0]]));
  await untilDown(workers[0]);
  for (let round = 0; round < 50; round++) await load.phase(`down ${round}`);
  expect(failuresOf(await load.stop())).toEqual([]);
});

if (isAll)
  test('one lost node is not braked, and the node that stalls under its task stays up', async () => {
    const [lost, heir] = workers;
    const flags = ['--health-cmd', ':', '--health-interval', '5s', '--constraint', 'node.role==worker'];
    await createOn(hosts, { name: 'web', replicas: 1, port: 8085, on: [lost], flags });
    await first.ok(beWatchful);
    const since = `${Math.ceil(Date.now() / 1000)}`;
    heals.push(stall([lost]));
    await until('it moves', async () => (await taskTable(first, 'web')).find(({ node }) => node === heir.name));
    const resume = stall([heir]);
    await pause(graceMs + 1_000);
    await resume();
    await until('it runs', async () => (await running(first, 'web')).find(({ node }) => node === heir.name));
    const events = await first.ok(['events', '--since', since, '--until', '0s', '--filter', 'type=node']);
    expect(events.split('\n').filter((line) => line.includes('state.new=down'))).toEqual([
      expect.stringContaining(`name=${lost.name}`),
    ]);
    expect(events).not.toContain('brake');
  });
