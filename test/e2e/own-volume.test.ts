/** A database on real hosts keeps its data through a stall and a drain, and leaves it only when told. */
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { isAll } from '../support/tier.ts';
import { beCalm, beQuick, containers, formCluster, nodeTable, running } from './cluster.ts';
import { type Host, Hosts, hangMs, until } from './hosts.ts';
import { serveLocalImages } from './images.ts';

let hosts: Hosts;
let manager: Host;
let home: Host;
let other: Host;

const cli = (line: string) => manager.cli(line.split(' '));
const ok = (line: string) => manager.ok(line.split(' '));
const warnings = async (line = 'service ls') => (await cli(line)).stderr;
const eventually = <T>(read: () => Promise<T>) => expect.poll(read, { timeout: hangMs, interval: 200 });
const nodesOfDb = async () => (await running(manager, 'db')).map(({ node }) => node);
const write = (row: string) => manager.ok(['exec', 'db.1', 'sh', '-c', `echo ${row} >> /data/rows`]);

async function rowsOn({ name }: Host): Promise<string> {
  await eventually(nodesOfDb).toEqual([name]);
  return manager.ok(['exec', 'db.1', 'sh', '-c', 'cat /data/rows || true']);
}

beforeAll(async () => {
  hosts = await Hosts.up({ prefix: 'tsov', network: '10.151.0', count: 3 });
  manager = hosts.host(1);
  await serveLocalImages(hosts);
  await manager.start(['--metrics-addr', manager.address]);
  await formCluster(hosts, 1);
  await manager.ok(beCalm);
  await ok('node update --availability drain n1');
});
afterAll(() => hosts?.down());

test('a task with a bind is rejected where its folder is missing, creates none, and comes home', async () => {
  const root = mkdtempSync('/var/tmp/tsc-binds-');
  onTestFinished(async () => (await ok('service rm web'), rmSync(root, { recursive: true })));
  // The hosts share one disk, so the template stands for separate ones.
  const mount = `type=bind,source=${root}/{{.Node.Hostname}},target=/data,bind-create-src`;
  const create = `service create -d --name web --stop-grace-period 0s --mount ${mount} busybox sh -c`;
  await manager.ok([...create.split(' '), 'mkdir -p /data/a; echo row >> /data/a/rows; sleep 1d']);
  const { node } = await until('web runs', async () => (await running(manager, 'web'))[0]);
  await eventually(() => warnings(`node update --dry-run --availability drain ${node}`)).toContain(
    'tscluster task move --without-data web.1',
  );
  await ok(`node update --availability drain ${node}`);
  await eventually(() => ok('service ps --no-trunc web')).toMatch(/Rejected.*has no files on this node/);
  expect(readdirSync(root)).toEqual([node]);
  await ok('service scale -d web=0');
  await ok(`node update --availability active ${node}`);
  await ok('service scale -d web=1');
  await eventually(async () => readFileSync(join(root, node, 'a/rows'), 'utf8')).toBe('row\nrow\n');
});

test('a service with a volume says that its task waits for it', async () => {
  const create =
    'service create -d --name db --stop-grace-period 0s --update-monitor 1s --mount source=data,target=/data busybox sleep 1d';
  expect(await warnings(create)).toContain('service db is pinned to the node');
  const { node } = await until('db runs', async () => (await running(manager, 'db'))[0]);
  [home, other] = node === 'n2' ? [hosts.host(2), hosts.host(3)] : [hosts.host(3), hosts.host(2)];
  await write('first');
});

test('it waits for a stalled daemon, says so, and goes on in the same container', async () => {
  const before = await containers(hosts, home);
  const pid = home.pid ?? expect.fail();
  onTestFinished(() => void process.kill(pid, 'SIGCONT'));
  await manager.ok(beQuick);
  process.kill(pid, 'SIGSTOP');
  const wait = `waiting for node ${home.name}, which has its volume "data" (it is down); to keep all data, start node ${home.name}; to start it empty instead: tscluster task move --without-data db.1`;
  await eventually(() => ok('service ps --no-trunc db')).toContain(wait);
  await manager.ok(beCalm);
  const warning = `CRITICAL: db.1 is ${wait}; see "${home.name}# systemctl start tscluster"\n`;
  for (const line of ['service ls', 'service ps db']) expect(await warnings(line)).toBe(warning);
  expect(await ok('service explain db')).toContain(wait);
  expect(await (await fetch(`http://${manager.address}:9323/metrics`)).text()).toContain(
    `tscluster_task_waiting_for_data{service="db",stack="",task="db.1",volume="data",node="${home.name}",`,
  );
  process.kill(pid, 'SIGCONT');
  expect(await rowsOn(home)).toBe('first\n');
  await eventually(() => warnings()).toBe('');
  expect(await containers(hosts, home)).toEqual(before);
});

// The drain waits half a minute for another node. `sim/moves.test.ts` has the case, too.
if (isAll)
  test('a drain that finds no other node names the data, and the task returns to it', async () => {
    await ok(`node update --availability pause ${other.name}`);
    const wait = 'db.1 will stop and wait for this node, which has its volume "data"';
    expect(await warnings(`node update --dry-run --availability drain ${home.name}`)).toContain(wait);
    expect(await nodeTable(manager)).toContainEqual(
      expect.objectContaining({ hostname: home.name, availability: 'Active' }),
    );
    expect(await warnings(`node update --availability drain ${home.name}`)).toContain(wait);
    await eventually(async () => (await containers(hosts, home)).size).toBe(0);
    expect(await warnings()).toContain('(it is drained)');
    await ok(`node update --availability active ${home.name}`);
    expect(await rowsOn(home)).toBe('first\n');
    await ok(`node update --availability active ${other.name}`);
  });

test('it finds its data under a new name after a job has mounted the volume on every node', async () => {
  const mount = '--stop-grace-period 0s --mount source=data,target=/data busybox';
  await ok(`service create --name save --mode global-job ${mount} true`);
  await ok('service rm save');
  await eventually(() => warnings()).toContain(`node ${other.name} has another copy`);
  await ok('service rm db');
  await ok(`service create --name renamed --mode replicated-job --restart-condition none ${mount} cat /data/rows`);
  await ok('service rm renamed');
  await ok(`service create -d --name db --update-monitor 1s ${mount} sleep 1d`);
  expect(await rowsOn(home)).toBe('first\n');
  await eventually(async () => (await cli(`volume rm --node ${other.name} data`)).code).toBe(0);
  await eventually(() => warnings()).toBe('');
});

test('a host that boots without the folder does not make it anew, and files put back by hand are taken', async () => {
  const [folder, aside] = [join(home.dir, 'data/worker/volumes/data'), join(hosts.dir, 'aside')];
  await home.losePower();
  renameSync(folder, aside);
  await home.start(['--boot-id', 'second']);
  await eventually(() => warnings()).toContain(`whose folder is missing on node ${home.name}`);
  expect(await ok('volume ls')).toContain('(folder missing)');
  expect(existsSync(folder)).toBe(false);
  mkdirSync(folder);
  renameSync(join(aside, '_data'), join(folder, '_data'));
  expect(await rowsOn(home)).toBe('first\n');
});

test('a move to a node that lacks a bound folder fails, and stops nothing', async () => {
  mkdirSync(join(hosts.dir, `only-${home.name}`));
  const bind = `type=bind,source=${hosts.dir}/only-{{.Node.Hostname}},target=/only`;
  await ok(`service update --update-monitor 1s --mount-add ${bind} db`);
  const before = await containers(hosts, home);
  const stderr = expect.stringMatching(/db.1 cannot run there: .*bind source path does not exist/);
  expect(await cli(`volume move data ${other.name}`)).toMatchObject({ code: 1, stderr });
  expect(await containers(hosts, home)).toEqual(before);
  await ok('service update --mount-rm /only db');
});

test('its owner starts it empty, is warned of two copies, and returns to the old one', async () => {
  await ok(`node update --availability pause ${home.name}`);
  await ok('service update -d --force db');
  await eventually(() => warnings()).toContain(`node update --availability active ${home.name}`);
  expect(await ok('task move --without-data db.1')).toContain(`on node ${other.name}, without its earlier files`);
  expect(await rowsOn(other)).toBe('');
  await write('second');
  await ok(`node update --availability active ${home.name}`);
  await eventually(() => warnings()).toContain(`tscluster task move --node ${home.name} db.1`);
  await ok(`task move --node ${home.name} db.1`);
  expect(await rowsOn(home)).toBe('first\n');
  await eventually(() => warnings()).toContain(`node ${other.name} has another copy`);
  await eventually(async () => (await cli(`volume rm --node ${other.name} data`)).code).toBe(0);
  await eventually(() => warnings()).toBe('');
});

test('removing its node names the data, and the command that ends the wait', async () => {
  await manager.ok(beQuick);
  await home.losePower();
  await eventually(() => warnings()).toContain('(it is down)');
  await manager.ok(beCalm);
  const warned = await warnings(`node rm ${home.name}`);
  expect(warned).toContain(
    `db.1 loses its volume "data" with node ${home.name}, and waits; if host ${home.name} still exists, join it again`,
  );
  await ok(/tscluster (task move --without-data db\.1)/.exec(warned)[1]);
  expect(await rowsOn(other)).toBe('');
});

test('a restored manager knows where the data of a service without tasks is', async () => {
  const file = `${hosts.dir}/cluster.backup`;
  await write('third');
  await ok('service scale db=0');
  await ok(`node update --availability pause ${other.name}`);
  const token = await ok('join-token --quiet manager');
  // The restored manager waits this long for its earlier self, and never less than half a minute.
  await ok('update --node-grace 30s');
  await ok(`backup ${file}`);
  await ok('leave --force');
  await manager.ok(['restore', '--advertise-addr', manager.address, file], token);
  await ok('service scale -d db=1');
  await eventually(() => warnings()).toContain(`db.1 is waiting for node ${other.name}, which has`);
  await eventually(async () => (await cli(`node update --availability active ${other.name}`)).code).toBe(0);
  expect(await rowsOn(other)).toBe('third\n');
});
