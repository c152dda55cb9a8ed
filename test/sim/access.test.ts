/** A limited access before a cluster whose updates fail and roll back. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { ClusterError } from '../../src/lib/errors.ts';
import { seededRandom } from '../../src/lib/random.ts';
import { VirtualClock } from '../../src/lib/testing/virtual-clock.ts';
import { TaskState } from '../../src/model/task-state.ts';
import { createAuthority } from '../../src/pki/root.ts';
import { changeAccess } from './operator/access.ts';
import { Terminal } from './operator/terminal.ts';
import { Run } from './run.ts';
import { Shell } from './shell.ts';

async function setUp() {
  const run = new Run(2, 2, { hasAgentOnManager: true, root: createAuthority(new VirtualClock().now()) });
  await run.world.setUp();
  for (const { executor } of run.world.agents)
    executor.failImage('bad:latest', new ClusterError('not_found', 'No such image'));
  const admin = new Shell(run.world);
  await admin.ok('access create ci --stack shop');
  const [{ id }] = run.view.list('access');
  return { run, admin, ci: new Shell(run.world, id), spec: () => run.view.serviceByName('shop_web').spec };
}

function deploy(shell: Shell, web: object, action = 'rollback', flags = '--wait') {
  const config = { update_config: { monitor: '100ms', failure_action: action }, rollback_config: { monitor: '100ms' } };
  const file = { services: { web: { ...web, deploy: config } }, volumes: { data: {} } };
  writeFileSync(join(shell.dir, 'compose.yaml'), JSON.stringify(file));
  return shell.run(`stack deploy --resolve-image never ${flags} shop`);
}

test('its bad releases are rolled back, and it removes its stack with the data', async () => {
  const { run, admin, ci, spec } = await setUp();
  const volumes = ['data:/data:ro'];
  expect(await deploy(ci, { image: 'v1', volumes })).toMatchObject({ code: 0 });
  for (const how of [['rollback'], ['pause', '--rollback-on-failure']]) {
    const failure = { code: 1, stderr: expect.stringContaining('No such image') };
    expect(await deploy(ci, { image: 'bad', volumes }, ...how)).toMatchObject(failure);
    expect(spec().TaskTemplate.ContainerSpec.Image).toBe('v1:latest');
  }
  for (const verb of ['restart', 'stop', 'start']) await ci.ok(`stack ${verb} shop`);
  expect((await ci.run('volume ls -q')).stdout).toBe('shop_data\n');
  await ci.ok('stack rm --detach=false shop');
  await run.world.pass(15_000); // the node removes the container
  await ci.ok('volume rm --force shop_data'); // two of these managers have no agent that could answer
  expect([run.view.serviceByName('shop_web'), (await admin.run('volume ls -q')).stdout]).toEqual([undefined, '']);
});

test('its deploys exit by the outcome that the history has', async () => {
  const { run, admin, ci } = await setUp();
  const readStored = () => run.view.serviceByName('shop_web').stackHistory.deploys.at(-1).outcome;
  expect([(await deploy(ci, { image: 'v1' })).code, readStored().state]).toEqual([0, 'worked']);
  expect([(await deploy(ci, { image: 'bad' }, 'pause')).code, readStored()]).toMatchObject([
    1,
    { state: 'failed', failures: [{ service: 'shop_web', message: expect.stringContaining('No such image') }] },
  ]);
  expect([(await deploy(ci, { image: 'v2' })).code, readStored().state]).toEqual([0, 'worked']);
  const history = 'stack history --format {{.Outcome}} shop';
  expect((await ci.run(history)).stdout).toMatch(/^worked\nfailed: shop_web: .*No such image.*\nworked\n$/);
  expect((await ci.run(history)).stdout).toBe((await admin.run(history)).stdout);
});

test('it cannot make a rollback skip to a spec beyond its grants', async () => {
  const { admin, ci, spec } = await setUp();
  const routed = { image: 'v1', 'x-routes': [{ host: 'a.test', port: 80, tls: 'internal' }] };
  await deploy(admin, routed);
  await deploy(admin, { image: 'bad' }, 'pause');
  const failing = { image: 'bad', environment: { A: '1' } };
  expect((await deploy(ci, failing)).stderr).toContain('an automatic rollback could return shop_web to domain=a.test');
  await deploy(admin, failing);
  expect(spec().Labels['tscluster.routes']).toContain('a.test');

  await deploy(admin, { image: 'bad' }, 'pause');
  expect(await deploy(ci, { image: 'v2' }, 'pause')).toMatchObject({ code: 0 });
  expect(await deploy(ci, { image: 'v3' })).toMatchObject({ code: 0 });
});

test("the operator's limited access changes no service of others", async () => {
  const { run, admin } = await setUp();
  await admin.ok('service create -d --name other v1');
  const terminal = new Terminal(run.world, seededRandom(1));
  const trace = vi.spyOn(run.world, 'trace');
  for (let turn = 0; turn < 12; turn++) await Promise.all([changeAccess(terminal), run.world.pass(1_000)]);
  expect(trace).toHaveBeenCalledWith(expect.stringContaining('exceed an access: refused'));
  expect(run.view.serviceByName('other')).not.toHaveProperty('stopped');
});

const create = (stack: string, name: string, flags: string) =>
  `service create -d --no-resolve-image --name ${stack}_${name} --label com.docker.stack.namespace=${stack} ${flags} v1`;

test('it learns that a hidden stack fills the node, but not which', async () => {
  const { run, admin, ci } = await setUp();
  await admin.ok('access update ci --allow-add port=81');
  const most = Math.floor(run.view.get('node', 'a1').description.resources.MemoryBytes * 0.75);
  for (const [name, flags, reason] of [
    ['big', `--reserve-memory ${most}`, 'not enough left: memory'],
    ['port', '-p mode=host,published=81,target=80', 'is taken by another task'],
  ]) {
    const wish = `--constraint node.id==a1 ${flags}`;
    await admin.ok(create('bank', name, wish));
    await run.world.pass(3_000);
    const said = [
      JSON.stringify(await ci.run(create('shop', name, `--dry-run ${wish}`))),
      await ci.ok(create('shop', name, wish)),
    ];
    await run.world.pass(60_000);
    for (const line of [`service explain shop_${name}`, `task explain shop_${name}.1`]) {
      said.push(await ci.ok(line));
      expect(said.at(-1)).toContain(reason);
    }
    said.push(await ci.ok('service ls'), await ci.ok(`service ps --no-trunc shop_${name}`));
    expect(said.join('\n')).not.toContain('bank');
  }
  const big = {
    image: 'v1',
    deploy: { placement: { constraints: ['node.id==a1'] }, resources: { reservations: { memory: `${most}` } } },
  };
  writeFileSync(join(ci.dir, 'compose.yaml'), JSON.stringify({ services: { more: big } }));
  const plan = JSON.stringify(await ci.run('stack deploy --dry-run --resolve-image never shop'));
  expect(plan).toContain('insufficient resources');
  expect(plan).not.toContain('bank');
});

test("a reader waits for another stack's volume, and follows when that moves", async () => {
  const { run, admin, ci } = await setUp();
  const findTask = (name: string) =>
    [...run.view.list('task')].find(
      ({ serviceName, status }) => serviceName === name && status.state === TaskState.running,
    );
  const runsOn = (name: string, nodeId: string) =>
    run.until(`${name} runs on ${nodeId}`, () => findTask(name)?.nodeId === nodeId);
  await admin.ok('access update ci --allow-add volume=bank_d:ro');
  await admin.ok(create('bank', 'db', '--constraint node.id==a1 --mount src=bank_d,dst=/d'));
  await ci.ok(create('shop', 'r', '--constraint node.id==a2 --mount src=shop_own,dst=/own'));
  await run.world.pass(20_000);
  const update = 'service update -d --no-resolve-image';
  await admin.ok(`${update} --constraint-rm node.id==a1 bank_db`);
  await run.world.pass(20_000);
  const { id } = findTask('bank_db');
  const reads = 'src=bank_d,dst=/d,readonly,volume-nocopy';

  await ci.ok(`${update} --constraint-rm node.id==a2 --mount-add ${reads} shop_r`);
  await runsOn('shop_r', 'a1');
  await ci.ok(create('shop', 'far', `--constraint node.id==a2 --mount ${reads}`));
  await run.world.pass(60_000);
  expect([findTask('bank_db').id, findTask('shop_far')]).toEqual([id, undefined]);
  const said = await ci.ok('service explain shop_far');
  expect(said).toContain('another stack writes "bank_d"');
  expect(said).not.toContain('bank_db');

  await admin.ok(/tscluster volume move bank_d a2/.exec(await admin.ok('service explain shop_far'))[0]);
  for (const name of ['bank_db', 'shop_r', 'shop_far']) await runsOn(name, 'a2');
  await ci.ok('service rm shop_far');
  await admin.ok(`${update} --constraint-add node.id==a1 bank_db`);
  for (const name of ['bank_db', 'shop_r']) await runsOn(name, 'a1');
});

test('a template beyond the bound is refused, and a stored one holds up no other service', async () => {
  const { run, admin, ci } = await setUp();
  const huge = `shop_{{"a"${'|printf "%q"'.repeat(60)}}}`;
  expect((await ci.run(create('shop', 'web', `--dry-run --env 'A=${huge}'`))).stderr).toContain(
    'templates expand to more than',
  );
  await ci.ok(create('shop', 'web', ''));
  const ContainerSpec = { Image: 'v1', Hostname: huge, Mounts: [{ Type: 'volume', Source: huge, Target: '/d' }] };
  run.world.run(
    admin.host.process.store.transact((tx) => {
      const { spec, specVersion } = tx.serviceByName('shop_web');
      tx.create('service', {
        id: 'stored',
        specVersion,
        spec: { ...spec, Name: 'shop_old', TaskTemplate: { ContainerSpec } },
      });
    }),
  );
  await admin.ok('service create --no-resolve-image --name other v1');
  expect(await ci.ok('service ps shop_old')).toContain('shop_old.1');
  await ci.ok('service rm shop_old');
});

test("it removes a stack's image with the stack, and a script's own image rm still passes", async () => {
  const { run, ci } = await setUp();
  const image = { id: `sha256:${'a'.repeat(64)}`, platforms: [], totalBytes: 1 };
  await run.call('image.record', { image, repository: 'shop/web', names: ['shop/web:latest'], nodeId: 'm1' });
  expect(await deploy(ci, { image: 'shop/web' })).toMatchObject({ code: 0 });
  expect(await ci.ok('stack rm --volumes shop')).toContain('Removing image shop/web:latest');
  expect(run.view.count('image')).toBe(0);
  await ci.ok('image rm shop/web');
  expect(await ci.run('image rm shop/wbe')).toMatchObject({ code: 1 });
});
