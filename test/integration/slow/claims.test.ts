/** Ordinary commands keep the users of a volume on one folder, on `tscluster dev`. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { runCommand } from '../../../src/cli/testing/fake-daemon.ts';
import { realClock } from '../../../src/lib/real.ts';
import { beCalm, running } from '../../e2e/cluster.ts';
import { DevHosts } from '../../e2e/dev.ts';

let dev: DevHosts;
const cli = (line: string, more = {}) =>
  runCommand(line.split(' '), { env: { TSCLUSTER_HOST: `unix://${dev.hosts[0].socket}` }, clock: realClock, ...more });
async function ok(line: string, more = {}) {
  const { code, stdout, stderr } = await cli(line, more);
  expect(code, stderr).toBe(0);
  return stdout + stderr;
}
const eventually = <T>(read: () => T) => expect.poll(read, { interval: 200 });
const nodesOf = async (...names: string[]) =>
  (await Promise.all(names.map((name) => running(dev.hosts[0], name)))).flat().map(({ node }) => node);
const folders = async (name: string) =>
  (await cli(`volume ls -f name=^${name}$ --format {{.Node}}:{{.HomeOf}}`)).stdout.split('\n').slice(0, -1);
const create = (name: string, volume: string, flags = '') =>
  ok(`service create -d --name ${name} --mount source=${volume},target=/d ${flags}redis`);
const on = (node: string) => `--constraint node.hostname==${node} `;
const user = (node = '', more = {}, volumes = ['data:/d']) => ({
  image: 'redis',
  volumes,
  deploy: { placement: { constraints: node === '' ? [] : [`node.hostname==${node}`] }, ...more },
});
const file = (services: object, volumes: object = { data: {} }) => ({ stdin: JSON.stringify({ services, volumes }) });

beforeAll(async () => {
  dev = await DevHosts.up(3);
  await dev.hosts[0].ok(beCalm);
});
afterAll(() => dev?.down('SIGKILL'));

test('services that share volumes begin on the node that fits them all', async () => {
  const services = { a: user(), b: user('', {}, ['logs:/d']), z: user('n3', {}, ['data:/d:ro', 'logs:/l:ro']) };
  const plan = await ok('stack deploy -d -c - pair', file(services, { data: {}, logs: {} }));
  expect(plan.match(/pair_.\.1 on n./g)).toEqual(['pair_z.1 on n3']);
  await eventually(() => nodesOf('pair_a', 'pair_b', 'pair_z')).toEqual(['n3', 'n3', 'n3']);
  expect([...(await folders('pair_data')), ...(await folders('pair_logs'))]).toHaveLength(2);
});

test('a later writer brings the volume to a node that fits both, and a job that only reads waits', async () => {
  await create('first', 'late', on('n1'));
  await eventually(() => nodesOf('first')).toEqual(['n1']);
  await ok('service update -d --constraint-rm node.hostname==n1 first');
  await create('save', 'late,readonly', `--mode replicated-job ${on('n3')}`);
  await eventually(() => ok('service ls')).toMatch(/save.0 is waiting for node n1.*does not stop for a job/);
  expect((await cli('task move --without-data save.0')).stderr).toContain(
    'has to stay with the files that first.1 writes',
  );
  await ok('service rm save');
  await create('second', 'late', on('n2'));
  await eventually(() => nodesOf('first', 'second')).toEqual(['n2', 'n2']);
  expect(await folders('late')).toEqual(['n1:', 'n2:first.1, second.1']);
});

test('a reader that is pinned away from the writer waits, also if it comes first', async () => {
  await ok('stack deploy -d -c - far', file({ a: user('n1', {}, ['data:/d:ro']), b: user('n2') }));
  await eventually(() => nodesOf('far_b')).toEqual(['n2']);
  await eventually(() => ok('service ls')).toContain('far_a.1 is waiting for node n2');
  expect(await folders('far_data')).toEqual(['n2:far_b.1']);
});

test('a task whose volumes are on two nodes gets them onto one', async () => {
  for (const node of ['n1', 'n2']) {
    await create(`maker-${node}`, `part-${node}`, on(node));
    await eventually(() => nodesOf(`maker-${node}`)).toEqual([node]);
    await ok(`service rm maker-${node}`);
  }
  await create('both', 'part-n1', '--mount source=part-n2,target=/e ');
  await eventually(() => nodesOf('both')).toEqual(['n1']);
  expect(await folders('part-n2')).toEqual(['n1:both.1', 'n2:']);
});

test.each([
  ['pinned', { a: user('n1'), b: user('n2') }, 'apart from pinned_a', 2],
  ['global', { a: user('', { mode: 'global' }) }, 'is global', 3],
])('a name that is split (%s) is named with its remedy', async (stack, services, why, count) => {
  for (const flags of [' --dry-run', ''])
    expect(await ok(`stack deploy -d${flags} -c - ${stack}`, file(services))).toMatch(
      new RegExp(`${why}.*x-one-node: true`),
    );
  await eventually(() => folders(`${stack}_data`)).toHaveLength(count);
});

test('x-one-node: false gives each node its folder, without a warning', async () => {
  const stack = file({ a: user('', { replicas: 3 }) }, { data: { 'x-one-node': false } });
  expect(await ok('stack deploy -d -c - many', stack)).not.toContain('separate folder');
  await eventually(() => folders('many_data')).toHaveLength(3);
});

test('an autoscaled service counts by its maximum', async () => {
  const flags = '--autoscale min=1,max=3,cpu=70 --limit-cpu 0.1 ';
  const refused = await cli(`service create -d --name auto --mount source=auto,target=/d ${flags}redis`);
  expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining('tscluster.one-node') });
  expect(await create('auto', 'auto,volume-label=tscluster.one-node=false', flags)).not.toContain('is pinned');
});

test('x-one-node gives replicas one folder, which moves with all of them', async () => {
  const volumes = { data: { 'x-one-node': true } };
  const said = await ok('stack deploy -d -c - one', file({ a: user('', { replicas: 3 }), b: user() }, volumes));
  expect(said).not.toContain('separate folder');
  await eventually(() => nodesOf('one_a', 'one_b')).toHaveLength(4);
  expect(await folders('one_data')).toHaveLength(1);
  const to = (await nodesOf('one_b'))[0] === 'n1' ? 'n2' : 'n1';
  await ok(`volume move one_data ${to}`);
  expect(await nodesOf('one_a', 'one_b')).toEqual([to, to, to, to]);
  const withOptions = { data: { ...volumes.data, driver_opts: { type: 'tmpfs', device: 'tmpfs' } } };
  expect((await cli('stack deploy -d -c - opt', file({ a: user() }, withOptions))).stderr).toContain(
    'x-one-node needs',
  );
  const global = await cli('service create -d --mode global --mount source=one_data,target=/d redis');
  expect(global).toMatchObject({ code: 1, stderr: expect.stringContaining('x-one-node') });
});

test('a renamed service does not start beside its old self, and takes its volume to a new node', async () => {
  await ok('stack deploy -d -c - shop', file({ db: user('n1') }));
  await eventually(() => nodesOf('shop_db')).toEqual(['n1']);
  const renamed = file({ pg: { ...user('n2'), image: 'redis:8' } });
  expect(await cli('stack deploy -d -c - shop', renamed)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('service rm shop_db'),
  });
  expect(await ok('service ls')).not.toContain('shop_pg');
  await ok('stack deploy -d --prune -c - shop', renamed);
  await eventually(() => folders('shop_data')).toEqual(['n1:', 'n2:shop_pg.1']);
});

test('start-first says that a database stops first, and warns on another volume', async () => {
  const line = 'service create --dry-run --update-order start-first --mount source=order,target=';
  expect(await ok(`${line}/var/lib/postgresql/data redis`)).toContain('stops first in spite of start-first');
  expect(await ok(`${line}/uploads redis`)).toContain('write to volume "order" at once');
  expect(await ok(`${line}/uploads,readonly redis`)).not.toContain('start-first');
});

test.each([
  ['volume rm --node n2 far_data', /far_data" on node n2 is the current copy of far_b.1.*no other\nDelete/],
  ['node rm n2', /far_b.1 loses its volume "far_data"[^]*Remove n2\?/],
])('%s asks first on a terminal', async (line, question) => {
  const answer = async (text: string) => {
    let shown = '';
    const screen = { isTTY: true, write: (part: string) => (shown += part) };
    await cli(line, { stdout: screen, stderr: screen, terminal: { isTTY: true, read: () => [Buffer.from(text)] } });
    expect(shown).toMatch(question);
    return shown;
  };
  expect(await answer('\n')).toContain('Nothing was removed');
  // The cluster then refuses, because both are in use.
  expect(await answer('y\n')).toContain('Error response from daemon');
  expect((await cli(line)).stderr).not.toContain('[y/N]');
});

test('a drain moves the volumes of stopped, scaled-down and scheduled services, and names the rest', async () => {
  const idle = ['stopped', 'scaled', 'nightly'];
  for (const node of ['n1', 'n2']) await ok(`node update --availability pause ${node}`);
  for (const name of ['stopped', 'scaled', 'removed']) await create(name, name);
  await ok('service create -d --name nightly --schedule @yearly --mount source=nightly,target=/d busybox true');
  await ok('service run nightly');
  await eventually(() => nodesOf('stopped', 'scaled', 'removed')).toHaveLength(3);
  for (const line of ['stop stopped', 'scale scaled=0', 'rm removed']) await ok(`service ${line}`);
  await ok('node update --availability active n1');
  const preview = await ok('node update --dry-run --availability drain n3');
  for (const name of idle) expect(preview).toMatch(new RegExp(`"${name}" of ${name}.*moves elsewhere`));
  expect(preview).toContain('"removed" stays here');
  await ok('node update --availability drain n3');
  for (const name of idle)
    await eventually(() => folders(name)).toEqual([expect.stringContaining(`n1:${name}`), 'n3:']);
});
