/** The write that waits beside its service: what it waits for, and what may happen meanwhile. */
import { describe, expect, test } from 'vitest';
import { clusterRoutes, routesOf } from '../../../src/model/routes/routing.ts';
import { afterMigration, describeMigration, recordCompletions } from './migrated-stack.ts';
import { describeServer, healthy, nameImage, Rig, type RigOptions } from './rig.ts';

/** Opens a migration, and `web` with these further keys. */
async function open(web: object = {}, others: object = {}, options: RigOptions = {}): Promise<Rig> {
  const migrate = describeMigration({ restart: 'no', deploy: { update_config: { monitor: '1s' } } });
  const services = { migrate, web: describeServer('web:1', { ...afterMigration, ...web }), ...others };
  const rig = await Rig.open(services, 0, 1, options);
  rig.exits.long = [20_000, 0];
  return rig;
}

/** Deploys `web:2` with these further keys. It waits for a migration that takes 20 s. */
async function queue(rig: Rig, web: object = {}): Promise<void> {
  Object.assign(rig.services.web, web);
  await succeed(rig.deploy({ migrate: 'long:2', web: 'web:2' }, '-d'));
}

async function succeed(command: ReturnType<Rig['run']>): Promise<void> {
  const { code, text } = await command;
  expect(code, text).toBe(0);
}

async function refuse(command: ReturnType<Rig['run']>, reason: string): Promise<void> {
  expect(await command).toMatchObject({ code: 1, text: expect.stringContaining(reason) });
}

const passTurn = (rig: Rig) => rig.world.pass(30_000);
const readHistory = (rig: Rig) => rig.read('stack history --format {{.Deploy}}:{{.Outcome}} shop');
const listPorts = (rig: Rig, key: string) =>
  rig.getService(key).endpoint?.ports.map((port) => port.PublishedPort) ?? [];

const listServed = (rig: Rig) =>
  clusterRoutes(rig.store.view)
    .map(({ service, route }) => `${route.host} ${service.spec.Name} ${route.allow ?? ''}`)
    .sort();

describe('while a write waits', () => {
  test('the service is unchanged, and a new leader makes the write in its turn', async () => {
    const rig = await open();
    const { spec, revision, specVersion } = rig.getService('web');
    await queue(rig);
    await rig.changeLeader();
    const after = [{ name: 'shop_migrate', revision: 2 }];
    expect(rig.getService('web')).toMatchObject({ spec, specVersion, next: { after } });
    expect([rig.getService('web').revision, rig.listRunning('web')]).toEqual([revision, ['web:1']]);
    await passTurn(rig);
    expect([rig.getService('web').next, rig.listRunning('web')]).toEqual([undefined, ['web:2']]);
    expect(await readHistory(rig)).toContain('2:worked');
  });

  test('a password, a scaling and a variable act at once, and stay; a rollback leaves the size', async () => {
    const rig = await open({ secrets: ['pw'], environment: { RELEASE: '1' } });
    rig.exits.long = [40_000, 0];
    await queue(rig, { environment: { RELEASE: '2' } });
    await succeed(rig.run('secret update shop_pw -', 'second'));
    await succeed(rig.run('service scale shop_web=2'));
    await succeed(rig.update('web', '--env-add LEVEL=debug'));
    await refuse(rig.update('web', '--env-add RELEASE=3'), 'changes variable RELEASE too');
    expect(rig.listServing('web')).toEqual(['web:1 second', 'web:1 second']);
    await rig.world.pass(50_000);
    expect(rig.listServing('web')).toEqual(['web:2 second', 'web:2 second']);
    expect(rig.listSpecs('web')[0].ContainerSpec.Env).toEqual(['RELEASE=2', 'LEVEL=debug']);
    await succeed(rig.run('stack rollback --to 1 shop'));
    expect(rig.listRunning('web')).toEqual(['web:1', 'web:1']);
  });

  test('what only the waiting spec uses cannot be removed, and gets a new password', async () => {
    const rig = await open({}, {}, { volumes: { files: {} } });
    await queue(rig, { secrets: ['pw'], configs: ['site'], volumes: ['files:/files'] });
    await refuse(rig.run('secret rm shop_pw'), 'is in use');
    await refuse(rig.run('config rm shop_site'), 'is in use');
    await refuse(rig.run('volume rm shop_files'), 'is in use');
    await succeed(rig.run('network create -d overlay extra'));
    await succeed(rig.update('web', '-d --network-add extra --image web:3'));
    await refuse(rig.run('network rm extra'), 'is in use');
    await queue(rig);
    await succeed(rig.run('network rm extra'));
    await succeed(rig.run('secret update -d shop_pw -', 'second'));
    await passTurn(rig);
    expect(rig.listServing('web')).toEqual(['web:2 second plain']);
  });

  test('new rules of access apply at once, and stay if the migration fails', async () => {
    const rig = await open({ 'x-routes': ['a.test:80,tls=off'] });
    rig.services.web['x-routes'] = ['a.test:80,tls=off,allow=10.0.0.0/8', 'b.test:80,tls=off'];
    expect((await rig.deploy({ migrate: 'bad:2', web: 'web:2' })).code).toBe(1);
    expect(routesOf(rig.getService('web').spec)).toMatchObject([{ host: 'a.test', allow: ['10.0.0.0/8'] }]);
    expect(rig.listRunning('web')).toEqual(['web:1']);
  });

  test.each([
    ['web', 'other'],
    ['other', 'web'],
  ])('a port and a route go from %s to %s at once', async (giver, taker) => {
    const addresses = { ports: ['8080:80'], 'x-routes': ['a.test:80,tls=off'] };
    const findKeys = (key: string) => (key === giver ? addresses : {});
    const rig = await open(findKeys('web'), { other: describeServer('other:1', findKeys('other')) });
    Object.assign(rig.services[giver], { ports: undefined, 'x-routes': undefined });
    Object.assign(rig.services[taker], addresses);
    expect((await rig.deploy({ migrate: 'bad:2', web: 'web:2' })).code).toBe(1);
    expect([listPorts(rig, giver), listPorts(rig, taker)]).toEqual([[], [8080]]);
    expect([giver, taker].map((key) => routesOf(rig.getService(key).spec))).toMatchObject([[], [{ host: 'a.test' }]]);
    expect(rig.listRunning('web')).toEqual(['web:1']);
    await succeed(rig.run('stack rollback shop'));
    expect([giver, taker].map((key) => routesOf(rig.getService(key).spec))).toMatchObject([[{ host: 'a.test' }], []]);
  });

  test('old code that takes a route over keeps its rules of access', async () => {
    const other = describeServer('other:1', { 'x-routes': ['a.test:80,tls=off,allow=10.0.0.0/8'] });
    const rig = await open({ 'x-routes': ['b.test:80,tls=off,allow=10.1.0.0/16'] }, { other });
    rig.services.other['x-routes'] = undefined;
    rig.services.web['x-routes'] = ['a.test:80,tls=off', 'b.test:80,tls=off'];
    await rig.deploy({ migrate: 'bad:2', web: 'web:2' });
    expect(listServed(rig)).toEqual(['a.test shop_web 10.0.0.0/8', 'b.test shop_web 10.1.0.0/16']);
    await succeed(rig.deploy({ migrate: 'once:3' }));
    expect(listServed(rig)).toEqual(['a.test shop_web ', 'b.test shop_web ']);
  });

  test('a route stays served, by its new rules, while the new service that takes it may not start', async () => {
    const rig = await open({ 'x-routes': ['a.test:80,tls=off'] });
    rig.services.web['x-routes'] = undefined;
    const routes = { 'x-routes': ['a.test:80,tls=off,allow=10.0.0.0/8'] };
    rig.services.added = describeServer('added:1', { ...afterMigration, ...routes });
    await rig.deploy({ migrate: 'bad:2', web: 'web:2' });
    expect(listServed(rig)).toEqual(['a.test shop_web 10.0.0.0/8']);
    await succeed(rig.run('service restart shop_web'));
    await succeed(rig.deploy({ migrate: 'once:3' }));
    expect(listServed(rig)).toEqual(['a.test shop_added 10.0.0.0/8']);
  });

  test('a route between two services that wait for the same moves with their new code', async () => {
    const other = describeServer('other:1', { ...afterMigration, 'x-routes': ['a.test:80,tls=off'] });
    const rig = await open({}, { other });
    for (const [giver, taker, tag] of [
      ['other', 'web', 2],
      ['web', 'other', 3],
    ]) {
      rig.services[giver]['x-routes'] = undefined;
      rig.services[taker]['x-routes'] = [`a.test:80,tls=off,allow=10.${tag}.0.0/16`];
      await rig.deploy({ migrate: `bad:${tag}`, web: `web:${tag}`, other: `other:${tag}` });
      expect(listServed(rig)).toEqual([`a.test shop_${giver} 10.${tag}.0.0/16`]);
      await succeed(rig.deploy({ migrate: `once:${tag}` }));
      expect(listServed(rig)).toEqual([`a.test shop_${taker} 10.${tag}.0.0/16`]);
    }
  });

  test('a dry run says that a new image would wait too', async () => {
    const rig = await open();
    const preview = async (flags: string) => (await rig.update('web', `--dry-run ${flags}`)).text;
    expect(await preview('--image web:2')).not.toContain('would wait');
    await rig.update('migrate', '-d --image long:2');
    expect(await preview('--image web:2')).toContain('would wait for shop_migrate');
    expect(await preview('--replicas 2')).not.toContain('would wait');
  });

  test('a start waits too, and runs only the new code', async () => {
    const rig = await open({ deploy: { replicas: 3 } });
    await rig.run('service stop shop_web');
    await queue(rig);
    const started: string[] = [];
    rig.observer = { noteStart: (key, image) => void (key === 'web' && started.push(image)), noteCompletion() {} };
    await succeed(rig.run('service start shop_web'));
    expect(started).toEqual(['web:2', 'web:2', 'web:2']);
  });
});

describe('a write is never made', () => {
  test('if its port was taken meanwhile, and the deploy fails with that reason', async () => {
    const rig = await open();
    await queue(rig, { ports: ['8080:80'] });
    await succeed(rig.run('service create -d --no-resolve-image --name first -p 8080:80 first:1'));
    await passTurn(rig);
    expect(await readHistory(rig)).toMatch(/2:failed.*8080/);
    await succeed(rig.run('service rm first'));
    await passTurn(rig);
    expect(rig.listRunning('web')).toEqual(['web:1']);
    await succeed(rig.deploy());
    expect([rig.listRunning('web'), listPorts(rig, 'web')]).toEqual([['web:2'], [8080]]);
  });

  test('after its rollback, and its deploy stays failed', async () => {
    const rig = await open();
    await queue(rig);
    await succeed(rig.run('service rollback shop_web'));
    await passTurn(rig);
    expect([rig.listRunning('web'), await readHistory(rig)]).toEqual([['web:1'], expect.stringContaining('2:failed')]);
  });

  test.each(['rm shop_migrate', 'scale -d shop_migrate=0', 'stop shop_migrate', 'rollback -d shop_migrate'])(
    'after "service %s"',
    async (line) => {
      const rig = await open();
      await queue(rig);
      await rig.run(`service ${line}`);
      await passTurn(rig);
      expect([rig.listRunning('web'), rig.getService('web').next.failure.dependency]).toEqual([
        ['web:1'],
        'shop_migrate',
      ]);
    },
  );

  test('if the waiting write of its migration is rolled back, although the old migration has succeeded', async () => {
    const rig = await open({}, { db: describeServer('pg:1') });
    rig.services.migrate.depends_on = { db: healthy };
    rig.services.db.deploy.placement = { constraints: ['node.labels.ssd==1'] };
    await succeed(rig.deploy({ db: 'pg:2', migrate: 'once:2', web: 'web:2' }, '-d'));
    await rig.run('service rollback -d shop_migrate');
    await rig.run('node update --label-add ssd=1 a1');
    await passTurn(rig);
    expect(rig.listRunning()).toEqual(['pg:2', 'web:1']);
  });
});

test('a new service stays down when its migration passes after the deploy has failed', async () => {
  const rig = await Rig.open({ migrate: describeMigration({ restart: 'on-failure' }) });
  rig.services.web = describeServer('web:2', afterMigration);
  rig.refuse('once:2', 'migrate');
  expect((await rig.deploy({ migrate: 'once:2' })).code).toBe(1);
  rig.refused.clear();
  const completions = recordCompletions(rig);
  await passTurn(rig);
  expect([completions, rig.listRunning()]).toEqual([['once:2'], []]);
  await succeed(rig.deploy());
  expect(rig.listRunning()).toEqual(['web:2']);
});

test('a new image by hand does not wait for a migration that nobody has changed', async () => {
  const rig = await open();
  await succeed(rig.update('web', '-d --image web:2'));
  expect(rig.getService('web').next).toBeUndefined();
  await rig.settle();
  expect(rig.listRunning('web')).toEqual(['web:2']);
});

test('a write does not wait if it would leave no room for a new password', async () => {
  const fill = (count: number) =>
    Object.fromEntries(Array.from({ length: count }, (_, n) => [`V${n}`, 'x'.repeat(50_000)]));
  const rig = await open({ secrets: ['pw'], environment: fill(8) });
  const deploy = rig.deploy({ migrate: 'bad:2', web: 'web:2' });
  await refuse(deploy, 'shop_web is too large for an update that waits');
  expect(nameImage(rig.getService('migrate').spec.TaskTemplate)).toBe('once:1');
  rig.services.web.environment = fill(4);
  await refuse(rig.deploy(), 'shop_migrate');
  await succeed(rig.run('secret update shop_pw -', 'second'));
  expect(rig.listServing('web')).toEqual(['web:1 second']);
});

test('a deploy to a stopped stack takes effect even if the migration is started last', async () => {
  const rig = await open();
  await rig.run('stack stop shop');
  await succeed(rig.deploy({ migrate: 'once:2', web: 'web:2' }));
  expect(await rig.run('service start shop_web')).toMatchObject({ code: 0, started: ['web:1'] });
  expect(await rig.read('service ls')).toMatch(/shop_web .* waiting/);
  for (const view of ['service ls', 'service history', 'service inspect --pretty', 'service explain']) {
    const { text } = await rig.run(view.endsWith('ls') ? view : `${view} shop_web`);
    expect(text).toContain('but is stopped');
    expect(text).not.toContain('dropped');
  }
  await rig.run('service start shop_migrate');
  await rig.settle(3_000);
  expect(rig.listRunning()).toEqual(['web:2']);
});

test('a service that a deploy adds to a stopped stack starts with the stack', async () => {
  const rig = await open();
  await rig.run('stack stop shop');
  rig.services.added = describeServer('added:2', afterMigration);
  const { text } = await rig.deploy({ migrate: 'once:2', web: 'web:2' });
  expect(text).toContain('To let shop_added start, run "tscluster service start shop_migrate"');
  await succeed(rig.run('stack start shop'));
  expect(rig.listRunning()).toEqual(['added:2', 'web:2']);
});

test.each([
  ['another file', 'config update -d shop_site -', 'web:1 second fancy'],
  ['a new image', 'service update -d --no-resolve-image --image web:2 shop_web', 'web:2 second plain'],
])('a password that waits for a dependency is not lost to %s', async (_, line, serving) => {
  const files = { secrets: ['pw'], configs: ['site'] };
  const web = describeServer('web:1', { depends_on: { api: healthy }, ...files });
  const rig = await Rig.open({ api: describeServer('api:1', files), web });
  await rig.run('secret update -d shop_pw -', 'second');
  expect(rig.getService('web').next?.rotation).toBeDefined();
  await succeed(rig.run(line, 'fancy'));
  await passTurn(rig);
  expect(rig.listServing('web')).toEqual([serving]);
});
