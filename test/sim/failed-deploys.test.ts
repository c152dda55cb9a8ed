/** `stack deploy --rollback-on-failure`, with the real command line. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { ClusterError } from '../../src/lib/errors.ts';
import { VirtualClock } from '../../src/lib/testing/virtual-clock.ts';
import { createAuthority } from '../../src/pki/root.ts';
import { Run } from './run.ts';
import { Shell } from './shell.ts';

const command = '"tscluster stack rollback shop"';
const quick = { update_config: { monitor: '100ms' }, rollback_config: { monitor: '100ms' } };
const route = (more = {}) => ({ 'x-routes': [{ host: 'a.test', port: 80, tls: 'internal', ...more }] });
const unplaceable = { image: 'v2', deploy: { placement: { constraints: ['node.labels.a==b'] } } };

/** Deploys these services with the image `v1`. Each later deploy lays its changes over them. */
async function withShop(base: Record<string, object>, top = {}) {
  const run = new Run(2, 5, { hasAgentOnManager: true, root: createAuthority(new VirtualClock().now()) });
  await run.world.setUp();
  for (const { executor } of run.world.agents)
    executor.failImage('bad:latest', new ClusterError('not_found', 'No such image'));
  const shell = new Shell(run.world);
  writeFileSync(join(shell.dir, 'password'), 'user:old');
  const deploy = (changes = {}, flags = '--rollback-on-failure', world = {}) => {
    const services = Object.keys({ ...base, ...changes }).map((key) => {
      const change = typeof changes[key] === 'string' ? { image: changes[key] } : changes[key];
      return [key, { image: 'v1', deploy: quick, ...base[key], ...change }];
    });
    const file = { services: Object.fromEntries(services), volumes: { data: {} }, ...top };
    writeFileSync(join(shell.dir, 'compose.yaml'), JSON.stringify(file));
    return shell.run(`stack deploy --resolve-image never ${flags} shop`, undefined, world);
  };
  const fail = async (...args: Parameters<typeof deploy>) => {
    const { code, stdout, stderr } = await deploy(...args);
    expect(code, stdout + stderr).toBe(1);
    return stderr;
  };
  const service = (key: string) => run.view.serviceByName(`shop_${key}`);
  const images = () =>
    Object.keys(base)
      .map((key) => service(key).spec.TaskTemplate.ContainerSpec.Image.replace(':latest', ''))
      .join(' ');
  const first = await deploy();
  expect(first.code, first.stderr).toBe(0);
  return { run, shell, deploy, fail, service, images };
}

test.each([
  ['pause', '--rollback-on-failure'],
  ['pause', '-d --rollback-on-failure'],
  ['rollback', '--rollback-on-failure'],
  ['rollback', '-d --rollback-on-failure'],
])('an update that fails with %s takes the others back, each time (%s)', async (failure_action, flags) => {
  const { fail, images, service } = await withShop({
    web: {},
    api: { deploy: { update_config: { failure_action } } },
  });
  for (let round = 0; round < 2; round++) {
    const said = await fail({ web: 'v2', api: 'bad' }, flags);
    expect(said).toMatch(/No such image.*has rolled back .*shop_web/s);
    expect(said).not.toContain(command);
    expect([images(), service('web').updateStatus.state]).toEqual(['v1 v1', 'rollback_completed']);
  }
});

test('a failed migration takes back the services, and its earlier version does not run', async () => {
  const { fail, images, service } = await withShop({ web: {}, api: {} });
  const api = { image: 'v2', depends_on: { migrate: { condition: 'service_completed_successfully' } } };
  for (const V of ['1', '2']) {
    await fail({ web: 'v2', api, migrate: { image: 'bad', restart: 'no', environment: { V } } });
    expect([images(), service('migrate').rollbackRevision]).toEqual(['v1 v1', undefined]);
  }
});

test.each([
  ['repeats', {}],
  ['follows', { worker: 'v2' }],
])('a run that %s a failed deploy goes back to what served before', async (how, more) => {
  const { fail, images } = await withShop({ web: {}, api: {}, worker: {} });
  await fail({ web: 'v2', api: 'bad' }, '--wait');
  await fail({ web: 'v2', api: 'bad', ...more });
  // What the first of two deploys has brought into use stays.
  expect(images()).toBe(how === 'repeats' ? 'v1 v1 v1' : 'v2 v1 v1');
});

test('a repeated deploy that has changed a database still takes nothing back', async () => {
  const db = { image: 'postgres:17.1', volumes: ['data:/var/lib/postgresql/data'] };
  const { fail, images } = await withShop({ web: {}, api: {}, db });
  for (let run = 0; run < 2; run++)
    expect(await fail({ web: 'v2', api: 'bad', db: 'postgres:17.2' })).toContain('this deploy has changed shop_db');
  expect(images()).toBe('v2 bad postgres:17.2');
});

test('a new limit of a database keeps nothing from going back', async () => {
  const db = { image: 'postgres:17', volumes: ['data:/var/lib/postgresql/data'] };
  const { fail, images, service } = await withShop({ web: {}, api: {}, db });
  await fail({ web: 'v2', api: 'bad', db: { deploy: { ...quick, resources: { limits: { memory: '1g' } } } } });
  expect([images(), service('db').spec.TaskTemplate.Resources?.Limits]).toEqual(['v1 v1 postgres:17', undefined]);
});

test('a time-out takes nothing back', async () => {
  const { fail, images } = await withShop({ web: {}, api: {}, worker: {} });
  expect(await fail({ web: 'v2', api: unplaceable }, '--rollback-on-failure --timeout 3s')).toContain(command);
  expect(images()).toBe('v2 v2 v1');
});

test('Ctrl-C takes nothing back', async () => {
  const { run, deploy, images } = await withShop({ web: {}, api: {}, worker: {} });
  const onInterrupt = (interrupt: () => void) => run.world.clock.timer(8_000, interrupt);
  const { code, stderr } = await deploy({ web: 'v3', api: unplaceable, worker: 'bad' }, undefined, { onInterrupt });
  expect([code === 0, stderr.includes('update paused'), images()]).toEqual([false, true, 'v3 v2 bad']);
});

test('the loss of the managers takes nothing back', async () => {
  const { run, fail, images, service } = await withShop({ web: {}, api: {}, worker: {} });
  const followers = run.world.managers.filter((one) => one !== run.world.leader());
  run.world.clock.timer(8_000, () => followers.map((one) => one.crash()));
  expect(await fail({ web: 'v4', api: unplaceable, worker: 'bad' })).toContain('no manager answers');
  expect([images(), service('web').rollbackRevision]).toEqual(['v4 v2 bad', undefined]);
});

test("somebody else's later deploy stays", async () => {
  const { run, fail, images, service } = await withShop({ web: {}, api: {}, other: {} });
  run.world.clock.timer(2_000, () => {
    const { id, meta, spec } = service('other');
    const request = { id, version: meta.version, spec, step: { Number: 3, Step: 1, Next: '', Removed: [] } };
    run.world.run(run.world.leader().process.manager.backend.call('service.update', request));
  });
  expect(await fail({ web: { image: 'v2', deploy: {} }, api: 'bad' })).toContain('another deploy has followed');
  expect(images()).toBe('v2 bad v1');
});

test('a service with data stays and is named', async () => {
  const { shell, fail, images } = await withShop({ web: {}, api: {}, files: { volumes: ['data:/files'] } });
  const said = await fail({ web: 'v2', api: 'bad', files: 'v2' });
  expect(said).toContain('Not undone: shop_files has a writable volume');
  expect(said.split('\n').at(-2)).toBe(`shop_files is still on the failed release. To undo that too, run ${command}`);
  expect(images()).toBe('v1 v1 v2');
  await shell.ok('stack rollback shop');
  expect(images()).toBe('v1 v1 v1');
});

test('a dependency with data leaves only the command', async () => {
  const { fail, images } = await withShop({ web: {}, api: {}, files: { volumes: ['data:/files'] } });
  expect(await fail({ web: { image: 'v3', depends_on: ['files'] }, api: 'bad', files: 'v3' })).toContain(command);
  expect(images()).toBe('v3 bad v3');
});

const withLogin = () =>
  withShop({ web: route({ auth: 'login' }), api: {} }, { secrets: { login: { file: 'password' } } });

test('a route keeps its new password', async () => {
  const { run, shell, fail, images } = await withLogin();
  writeFileSync(join(shell.dir, 'password'), 'user:new');
  expect(await fail({ web: 'v2', api: 'bad' })).toContain('shop_login keeps its new content');
  expect([images(), atob(run.view.secretByName('shop_login').spec.Data)]).toEqual(['v1 v1', 'user:new']);
});

test('a route gets its earlier error page back', async () => {
  const configs = { sorry: { file: 'password' } };
  const { run, shell, fail, images } = await withShop({ web: route({ error_page: 'sorry' }), api: {} }, { configs });
  writeFileSync(join(shell.dir, 'password'), 'new');
  expect(await fail({ web: 'v2', api: 'bad' })).not.toContain('Not undone');
  expect([images(), atob(run.view.configByName('shop_sorry').spec.Data)]).toEqual(['v1 v1', 'user:old']);
});

test('a route keeps its new allow', async () => {
  const { fail, images } = await withLogin();
  const web = { image: 'v2', ...route({ auth: 'login', allow: ['10.0.0.0/8'] }) };
  expect(await fail({ web, api: 'bad' })).toContain('Not undone: shop_web would roll back');
  expect(images()).toBe('v2 v1');
});
