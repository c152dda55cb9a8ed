/** The order of a stack's releases, judged by the containers that the hosts start. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { ClusterError } from '../../src/lib/errors.ts';
import { Scene } from './scene.ts';

const healthy = { condition: 'service_healthy' };
const completed = { condition: 'service_completed_successfully' };
const modes = [
  ['service that does not restart', { restart: 'no' }],
  ['job', { restart: 'no', deploy: { mode: 'replicated-job' } }],
] as const;

/** A database, a migration, an API that names only the migration, its front end, and a worker. */
async function openShop(migration: object = { restart: 'no' }) {
  const scene = await Scene.make();
  const { world, shell } = scene;
  const quick = () => ({ update_config: { monitor: '2s' }, rollback_config: { monitor: '1s' } });
  const checked = { healthcheck: { test: ['CMD', 'true'] } };
  const environment: Record<string, string> = { WORD: 'one' };
  const services = {
    db: { image: 'pg', environment, ...checked, deploy: quick() },
    migrate: { image: 'once', environment, depends_on: { db: healthy }, ...migration },
    api: { image: 'app:1', environment, ...checked, depends_on: { migrate: completed }, deploy: quick() },
    web: { image: 'web', environment, depends_on: { api: healthy }, deploy: quick() },
    worker: { image: 'worker', environment, depends_on: { db: healthy }, deploy: quick() },
  };
  /** The tasks that have started since the last command, with what was healthy or updating then. */
  const starts: { name: string; id: string; healthy: string[]; dbState?: string }[] = [];
  const started = world.files.started.bind(world.files);
  world.files.started = (task, ...rest) => {
    const { view } = shell.host.process.store;
    starts.push({
      name: task.serviceName.replace('shop_', ''),
      id: task.id,
      healthy: starts.filter(({ id }) => view.get('task', id)?.runningSince).map(({ name }) => name),
      dbState: view.serviceByName('shop_db')?.updateStatus?.state,
    });
    return started(task, ...rest);
  };
  for (const { executor } of world.agents)
    executor.failImage('absent:1', new ClusterError('not_found', 'No such image'));
  const run = async (line: string, code = 0) => {
    starts.length = 0;
    const result = await shell.run(line);
    expect(result.code, `${line}: ${result.stdout}${result.stderr}`).toBe(code);
    return result.stdout + result.stderr;
  };
  const top = {};
  const deploy = (code = 0, flags = '--wait') => {
    writeFileSync(join(shell.dir, 'shop.yml'), JSON.stringify({ services, ...top }));
    return run(`stack deploy --resolve-image never -c shop.yml ${flags} shop`, code);
  };
  const findStart = (name: string) => starts.find((one) => one.name === name);
  await deploy();
  return {
    scene,
    services,
    top,
    environment,
    run,
    deploy,
    findStart,
    listStarted: () => [...new Set(starts.map(({ name }) => name))].sort(),
    expectOrder() {
      for (const [name, first] of Object.entries({ worker: 'db', api: 'db', web: 'api' }))
        expect(findStart(name)?.healthy, name).toContain(first);
    },
    async failMigration() {
      services.migrate.image = 'bad';
      services.api.image = 'app:2';
      await deploy(1);
    },
  };
}

describe.each(modes)('with a migration that is a %s', (_, mode) => {
  test('a deploy keeps the order', async () => {
    const { services, environment, deploy, expectOrder, findStart } = await openShop(mode);
    services.db.deploy.update_config.monitor = '6s';
    environment.WORD = 'two';
    await deploy();
    expectOrder();
    expect([findStart('worker').dbState, findStart('migrate').dbState]).toEqual(['updating', 'completed']);
  });

  test.each(['restart', 'start'])('a %s keeps the order, and runs no migration', async (verb) => {
    const { run, expectOrder, findStart } = await openShop(mode);
    if (verb === 'start') await run('stack stop shop');
    await run(`stack ${verb} shop`);
    expectOrder();
    expect(findStart('migrate')).toBeUndefined();
  });

  test.each(['pause', 'rollback'])(
    'a failed database (%s) keeps the release out, until a deploy without it',
    async (action) => {
      const { scene, services, environment, deploy, listStarted } = await openShop(mode);
      Object.assign(services.db, { environment: { ...environment } }).deploy.update_config.failure_action = action;
      await deploy();
      services.db.image = 'absent:1';
      environment.WORD = 'two';
      expect(await deploy(1)).toContain('shop_db comes first');
      await scene.world.pass(10_000);
      expect(listStarted()).toEqual([]);
      services.db.image = 'pg';
      await deploy();
      expect(listStarted()).toEqual(['api', 'migrate', 'web', 'worker']);
    },
  );

  test('a migration that never ran stays so after the rollback, and runs with its release', async () => {
    const { scene, services, environment, deploy, run, listStarted } = await openShop(mode);
    services.db.image = 'bad';
    services.api.image = 'app:2';
    environment.WORD = 'two';
    await deploy(1);
    await run('stack rollback shop');
    await scene.world.pass(10_000);
    expect(listStarted()).toEqual(['db']);
    for (const verb of ['stop', 'start']) await run(`stack ${verb} shop`);
    expect(listStarted()).not.toContain('migrate');
    services.db.image = 'pg';
    await deploy();
    expect(listStarted()).toContain('migrate');
  });
});

test.each([...modes, ['service that is tried again', {}]])(
  'after a rollback, a failed migration that is a %s runs only for its release',
  async (_, mode) => {
    const { scene, services, environment, deploy, run, listStarted, failMigration } = await openShop(mode);
    await failMigration();
    await run('stack rollback shop');
    for (const list of ['service ls', 'stack ls']) {
      expect(await scene.sh(list)).toContain(' cancelled');
      expect(await scene.sh(`${list} --format json`)).toMatch(/"Update":"[^"]*taken back/);
    }
    services.api.image = 'app:1';
    services.api.environment = { ...environment };
    environment.WORD = 'two';
    expect(await deploy()).toContain('its release was rolled back');
    expect(listStarted()).toEqual(['db', 'web', 'worker']);
    for (const verb of ['stop', 'start']) await run(`stack ${verb} shop`);
    expect(listStarted()).toEqual(['api', 'db', 'web', 'worker']);
    expect(scene.found('given-up').level).toBe('advice');
    for (const image of ['app:2', 'app:3']) {
      services.api.image = image;
      await deploy(1);
      expect(listStarted()).toEqual(['migrate']);
      await run('stack rollback shop');
    }
    services.api.image = 'app:1';
    services.migrate.command = 'mended';
    scene.exits.set('bad', 0);
    await deploy();
    expect(listStarted()).toEqual(['migrate']);
  },
);

test.each([
  ['a config', { configs: ['sql'] }],
  ['an upload', { volumes: ['./up.sql:/up.sql:ro'] }],
])('new SQL in %s runs a cancelled migration, and a new password does not', async (_, sql) => {
  const { scene, services, top, deploy, run, listStarted, failMigration } = await openShop();
  const write = (name: string, text: string) => writeFileSync(join(scene.shell.dir, name), text);
  Object.assign(top, { configs: { sql: { file: 'up.sql' } }, secrets: { pw: { file: 'pw' } } });
  Object.assign(services.migrate, sql, { secrets: ['pw'] });
  for (const name of ['up.sql', 'pw']) write(name, 'one');
  await failMigration();
  await run('stack rollback shop');
  services.api.image = 'app:1';
  scene.exits.set('bad', 0);
  write('pw', 'two');
  await deploy();
  expect(listStarted()).toEqual([]);
  write('up.sql', 'two');
  await deploy();
  expect(listStarted()).toEqual(['migrate']);
});

test('a deploy runs a cancelled migration again only if it changes the code of a dependant', async () => {
  const { services, deploy, run, listStarted } = await openShop();
  const { environment } = services.api;
  services.migrate.image = 'bad';
  services.api.environment = { ...environment, RELEASE: '2' };
  await deploy(1);
  await run('stack rollback shop');
  services.api.environment = environment;
  services.web.image = 'web:2';
  await deploy();
  expect(listStarted()).toEqual(['web']);
  services.api.environment = { ...environment, RELEASE: '2' };
  await deploy(1);
  expect(listStarted()).toEqual(['migrate']);
});

test('a failed migration is one problem, and its dependants keep their revision', async () => {
  const { scene, services, environment, deploy, run, listStarted, failMigration } = await openShop();
  environment.WORD = 'two';
  await failMigration();
  for (const code of ['given-up', 'update-paused', 'migration-failed']) expect(scene.found(code), code).toBeDefined();
  expect((await scene.shell.run('service ls')).stderr).toMatch(/^.*shop_api.*has failed: .*exit \(1\).*\n$/);
  expect(scene.view.serviceByName('shop_api').spec.TaskTemplate.ContainerSpec.Image).toBe('app:1');
  await run('stack rollback shop');
  services.api.image = 'app:1';
  environment.WORD = 'one';
  await deploy();
  expect(listStarted()).not.toContain('migrate');
});

test('the wait outlives the client and the leader, and delays no crashed, added or lost task', async () => {
  const { scene, services, environment, deploy, run, expectOrder } = await openShop();
  const listWorkers = () =>
    scene.world.agents
      .flatMap(({ executor }) => executor.running().map((id) => scene.view.get('task', id)))
      .filter((task) => task?.serviceName === 'shop_worker');
  services.db.deploy.placement = { constraints: ['node.labels.ssd==1'] };
  environment.WORD = 'two';
  await deploy(0, '--detach');
  scene.exits.clear();
  const [first] = listWorkers();
  scene.host(first.nodeId).executor.exit(first.id, 1);
  await scene.runs('shop_worker');
  await run('service scale shop_worker=2');
  const lost = listWorkers()[0].nodeId;
  await scene.powerOff(lost);
  await scene.runs('shop_worker', 2);
  scene.world.leader().crash();
  await scene.world.pass(130_000);
  expect(listWorkers().map(({ spec }) => spec.ContainerSpec.Env[0])).toEqual(['WORD=one', 'WORD=one']);
  scene.exits.set('once', 0);
  await run(`node update --label-add ssd=1 ${listWorkers()[0].nodeId}`);
  await scene.waitFor('web is updated', () => scene.view.serviceByName('shop_web').updateStatus?.state === 'completed');
  expectOrder();
});

test('a later change does not wait for a paused update, nor an automatic rollback for any', async () => {
  const { scene, run, listStarted } = await openShop();
  const update = (flags: string, code = 0) => run(`service update --no-resolve-image ${flags}`, code);
  await update('--image absent:1 shop_db', 1);
  await update('--env-add A=1 shop_worker');
  await update('-d --image next --update-monitor 1m --update-failure-action rollback shop_worker');
  await scene.waitFor('it starts', () => listStarted().includes('worker'));
  await update('-d --image pg:2 --constraint-add node.labels.ssd==1 shop_db');
  scene.exits.set('next', 1);
  const readState = (name: string) => scene.view.serviceByName(name).updateStatus?.state;
  await scene.waitFor('it is back', () => readState('shop_worker') === 'rollback_completed', 30_000);
  expect(readState('shop_db')).toBe('updating');
});

test('an update waits for a dependency that the deploy adds', async () => {
  const { services, deploy, findStart } = await openShop();
  services.cache = { ...services.db };
  Object.assign(services.web, { image: 'web:2', depends_on: { cache: healthy } }).deploy.update_config.order =
    'start-first';
  await deploy();
  expect(findStart('web').healthy).toEqual(['cache']);
});

test.each(['start', 'restart'])('a dependency that stays down delays a %s only for a while', async (verb) => {
  const { scene, run, listStarted } = await openShop();
  await run('stack stop shop');
  await scene.update('shop_db', '--constraint-add node.labels.ssd==1');
  if (verb === 'restart') {
    await run('stack start -d shop');
    await scene.world.pass(140_000);
  }
  await run(`stack ${verb} -d shop`);
  await scene.world.pass(100_000);
  expect(listStarted()).toEqual([]);
  await scene.world.pass(40_000);
  expect(listStarted()).toEqual(['api', 'web', 'worker']);
});

test('a stop ends dependants first, and the same command finishes it', async () => {
  const { scene, run } = await openShop();
  const isStopped = (name: string) => scene.view.serviceByName(`shop_${name}`).stopped === true;
  expect(await run('stack stop --timeout 1ms shop', 1)).toContain('The same command again');
  expect(['web', 'worker', 'api', 'db'].map(isStopped)).toEqual([true, true, false, false]);
  const look = () => {
    if (isStopped('db') && scene.nodesOf('shop_api').length > 0) scene.world.fail('the database stops before the API');
    scene.world.clock.timer(10, look);
  };
  look();
  await run('stack stop shop');
  expect(scene.nodesOf('shop_db')).toEqual([]);
});

test.each(['service_healthy', 'service_completed_successfully'])('a circle of %s blocks nothing', async (condition) => {
  const scene = await Scene.make();
  for (const [name, other] of ['ab', 'ba', 'cc'])
    await scene.create(
      name,
      `--label com.docker.stack.namespace=ring --label tscluster.depends-on=${other}=${condition} good`,
    );
  for (const name of 'abc') await scene.runs(name);
  for (const name of 'abc') await scene.update(name, '--env-add A=1');
  await scene.waitFor('all are updated', () =>
    [...'abc'].every((name) => scene.view.serviceByName(name).updateStatus?.state === 'completed'),
  );
  await scene.sh('stack stop ring', 'stack start --timeout 30s ring');
  expect([...'abc'].flatMap((name) => scene.nodesOf(name))).toHaveLength(3);
});
