/** What a service starts with that was stopped while its stack went on changing. */
import { describe, expect, test } from 'vitest';
import { completed, describeServer, describeShop, healthy, Rig } from './rig.ts';

const describeRelease = (tag: number) => ({ migrate: `once:${tag}`, api: `api:${tag}`, worker: `worker:${tag}` });

/** Opens the shop with a worker that needs the migration. */
function openWithWorker(): Promise<Rig> {
  return Rig.open({ ...describeShop(), worker: describeServer('worker:1', { depends_on: { migrate: completed } }) });
}

async function openWithStoppedWorker(): Promise<Rig> {
  const rig = await openWithWorker();
  await rig.run('service stop shop_worker');
  return rig;
}

/** Starts the service, which has to succeed, and lists what then serves. */
async function start(rig: Rig, key: string): Promise<readonly string[]> {
  expect((await rig.run(`service start shop_${key}`)).code, rig.transcript.join('\n')).toBe(0);
  return rig.listServing(key);
}

async function rollDatabaseBack(rig: Rig): Promise<void> {
  await rig.update('db', '--limit-memory 1G');
  await rig.run('service rollback shop_db');
}

describe('stack rollback', () => {
  test('takes a stopped service back by one deploy, as it does the others', async () => {
    const rig = await openWithStoppedWorker();
    for (const tag of [2, 3, 4]) expect((await rig.deploy(describeRelease(tag))).code).toBe(0);
    expect((await rig.run('stack rollback shop')).text).not.toContain('earlier release');
    expect([await start(rig, 'worker'), rig.listServing('api')]).toEqual([['worker:3'], ['api:3 first']]);
  });

  test('leaves a stopped service alone that the last deploy did not change', async () => {
    const rig = await openWithStoppedWorker();
    await rig.deploy(describeRelease(2));
    await rig.deploy({ web: 'web:2' });
    await rig.run('stack rollback shop');
    expect([await start(rig, 'worker'), rig.listServing('api')]).toEqual([['worker:2'], ['api:2 first']]);
  });

  test('skips what two failed deploys have given to a stopped service', async () => {
    const rig = await Rig.open(describeShop());
    await rig.run('service stop shop_api');
    for (const tag of [2, 3]) await rig.deploy({ migrate: `bad:${tag}`, api: `api:${tag}` });
    await rig.run('stack rollback shop');
    expect(await start(rig, 'api')).toEqual(['api:1 first']);
  });

  test('cancels the migration of a deploy to a stopped stack', async () => {
    const rig = await Rig.open(describeShop());
    await rig.run('stack stop shop');
    await rig.deploy({ migrate: 'once:2', api: 'api:2' });
    await rig.run('stack rollback shop');
    expect((await rig.run('stack start shop')).started).toEqual(['api:1', 'pg:1', 'web:1']);
  });

  test('ends on one release after two deploys to a stopped stack', async () => {
    const rig = await Rig.open(describeShop());
    await rig.run('stack stop shop');
    for (const tag of [2, 3]) await rig.deploy({ migrate: `once:${tag}`, api: `api:${tag}`, web: `web:${tag}` });
    await rig.run('stack start shop');
    await rig.run('stack rollback shop');
    expect(rig.listRunning()).toEqual(['api:1', 'pg:1', 'web:1']);
  });
});

describe('the code of a good deploy starts', () => {
  test.each([false, true])('after a later rollback of a dependency (under a new leader: %s)', async (isNew) => {
    const rig = await openWithStoppedWorker();
    await rig.deploy(describeRelease(2));
    await rollDatabaseBack(rig);
    if (isNew) await rig.changeLeader();
    expect(await start(rig, 'worker')).toEqual(['worker:2']);
  });

  test('after a later update of a dependency has paused', async () => {
    const api = describeServer('api:1', {}, { order: 'start-first' });
    const rig = await Rig.open({ api, web: describeServer('web:1', { depends_on: { api: healthy } }) });
    await rig.run('service stop shop_web');
    await rig.deploy({ web: 'web:2' });
    await rig.update('api', '--image bad:3');
    expect(await start(rig, 'web')).toEqual(['web:2']);
  });

  test('if the service was stopped under a failure that has been mended since', async () => {
    const rig = await openWithWorker();
    await rig.deploy({ ...describeRelease(2), migrate: 'bad:2' });
    await rig.run('service stop shop_worker');
    await rig.deploy({ migrate: 'once:2' });
    await rollDatabaseBack(rig);
    expect(await start(rig, 'worker')).toEqual(['worker:2']);
  });
});

test.each([
  ['crashes', 'bad:2'],
  ['cannot be pulled', 'absent:2'],
])('a start of code that %s advises a rollback that works', async (_, image) => {
  const rig = await Rig.open({ web: describeServer('web:1') });
  await rig.run('service stop shop_web');
  await rig.update('web', `--image ${image}`);
  const { code, text } = await rig.run('service start shop_web');
  expect([code, text]).toEqual([1, expect.stringContaining('run "tscluster service rollback shop_web"')]);
  await rig.run('service rollback shop_web');
  expect(rig.listServing('web')).toEqual(['web:1']);
});

test('stack rollback rolls back a release that was deployed twice, and whose pause a stop has ended', async () => {
  const rig = await Rig.open(describeShop({}));
  for (const web of ['web:2', 'web:3']) await rig.deploy({ api: 'absent:2', web });
  await rig.run('service stop shop_api');
  expect(await start(rig, 'api')).toEqual(['api:1 first']);
  expect((await rig.run('stack rollback shop')).code).toBe(0);
  expect(rig.listRunning()).toEqual(['api:1', 'pg:1', 'web:1']);
});

test('code that has never run starts, since its own migration has succeeded, and a rollback keeps it', async () => {
  const rig = await Rig.open(describeShop());
  await rig.run('service stop shop_api');
  await rig.deploy({ migrate: 'once:2', api: 'api:2' });
  await rig.deploy({ migrate: 'bad:3', api: 'api:3' });
  expect(await start(rig, 'api')).toEqual(['api:2 first']);
  expect(await rig.run('stack rollback shop')).toMatchObject({ code: 0, started: [] });
  expect(rig.listServing('api')).toEqual(['api:2 first']);
});

test('a start goes on as soon as the task of its dependency is back from a reboot', async () => {
  const db = describeServer('pg:1');
  db.deploy.placement = { constraints: ['node.hostname==a1'] };
  const rig = await Rig.open({ db, web: describeServer('web:1', { depends_on: { db: healthy } }) });
  await rig.run('service stop shop_web');
  for (const isOn of [false, true]) await rig.setPower(rig.world.agents[0], isOn);
  expect(await start(rig, 'web')).toEqual(['web:1']);
});

describe('the old code starts', () => {
  test('if a dependency has failed in the same deploy', async () => {
    const rig = await Rig.open(describeShop());
    await rig.run('service stop shop_web');
    await rig.deploy({ api: 'bad:2', web: 'web:2' });
    expect(await start(rig, 'web')).toEqual(['web:1 first']);
  });

  test.each(['stack stop shop', 'stack stop -d shop'])('after "%s"', async (stop) => {
    const rig = await Rig.open(describeShop({}));
    await rig.deploy({ api: 'absent:2', web: 'web:2' });
    await rig.run(stop);
    await rig.settle(3_000);
    expect((await rig.run('service start shop_web')).started).toEqual(['web:1']);
  });

  test('if a stop has interrupted the update of its dependency, which fails at the start', async () => {
    const rig = await Rig.open(describeShop({}));
    rig.services.api.deploy.placement = { constraints: ['node.labels.ssd==1'] };
    await rig.deploy({ api: 'api:2', web: 'web:2' }, '-d');
    await rig.run('stack stop -d shop');
    await rig.settle(3_000);
    await rig.run('stack start -d shop');
    await rig.world.pass(140_000);
    expect(rig.listServing('web')).toEqual(['web:1 first']);
  });
});

describe('a password that came during the stop', () => {
  test('keeps no service down whose dependency has lost its node', async () => {
    const cache = describeServer('cache:1');
    cache.deploy.placement = { constraints: ['node.hostname==a1'] };
    const web = describeServer('web:1', { depends_on: { cache: healthy }, secrets: ['pw'] });
    const rig = await Rig.open({ cache, web });
    await rig.run('stack stop shop');
    await rig.run('secret update shop_pw -', 'second');
    await rig.setPower(rig.world.agents[0], false);
    await rig.run('stack start -d shop');
    await rig.world.pass(140_000);
    expect(rig.listServing('web')).toEqual(['web:1 second']);
  });

  test('starts after an unrelated rollback of a dependency', async () => {
    const rig = await Rig.open({
      api: describeServer('api:1', {}, { failure_action: 'rollback' }),
      admin: describeServer('admin:1', { depends_on: { api: healthy }, secrets: ['pw'] }),
    });
    await rig.run('service stop shop_admin');
    await rig.run('secret update shop_pw -', 'second');
    await rig.update('api', '--image bad:2');
    expect(await start(rig, 'admin')).toEqual(['admin:1 second']);
  });

  test.each(['rollback', 'pause'])('gives way to the old one if a dependency fails with it (%s)', async (action) => {
    const rig = await Rig.open(describeShop({ failure_action: action, order: 'start-first' }));
    rig.refuse('typo', 'api', 'web');
    await rig.run('service stop shop_web');
    await rig.run('secret update shop_pw -', 'typo');
    expect(await start(rig, 'web')).toEqual(['web:1 first']);
  });

  test('does not give way to one that a good rotation has revoked', async () => {
    const rig = await Rig.open(describeShop());
    rig.refuse('typo', 'api', 'web');
    await rig.run('service stop shop_web');
    for (const password of ['second', 'typo']) await rig.run('secret update shop_pw -', password);
    expect(await start(rig, 'web')).toEqual(['web:1 second']);
  });

  test('is not advised once it has crashed another service', async () => {
    const describeUser = (image: string) => describeServer(image, { secrets: ['pw'] });
    const rig = await Rig.open({ api: describeUser('api:1'), web: describeUser('web:1') });
    await rig.run('service stop shop_api');
    for (const typo of ['typo1', 'typo2', 'typo3']) {
      rig.refuse(typo, 'api', 'web');
      await rig.run('secret update shop_pw -', typo);
      await rig.run('service rollback shop_web');
    }
    await rig.run('service start shop_api');
    expect((await rig.run('service rollback shop_api')).text).toContain('"tscluster service rollback --to 1 shop_api"');
  });

  test('delays no release of a dependant', async () => {
    const rig = await Rig.open(describeShop());
    await rig.run('service stop shop_api');
    await rig.run('secret update shop_pw -', 'second');
    expect((await rig.update('web', '--image web:2')).code).toBe(0);
    expect(rig.listServing('web')).toEqual(['web:2 second']);
  });
});
