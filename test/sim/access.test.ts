/** A limited access before a cluster whose updates fail and roll back. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { ClusterError } from '../../src/lib/errors.ts';
import { seededRandom } from '../../src/lib/random.ts';
import { VirtualClock } from '../../src/lib/testing/virtual-clock.ts';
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
