/** What each kind of command does after a deploy has failed, and has dropped the writes that waited. */
import { describe, expect, test } from 'vitest';
import { completed, describeServer, describeShop, healthy, type Result, Rig } from './rig.ts';

const firstRelease = ['api:1', 'pg:1', 'web:1'];
const failures = {
  db: { db: 'absent:2', migrate: 'once:2', api: 'api:2', web: 'web:2' },
  migrate: { migrate: 'bad:2', api: 'api:2', web: 'web:2' },
  api: { api: 'absent:2', web: 'web:2' },
};
const limit = 'service update --no-resolve-image --limit-memory 1G';
const nowhere = { constraints: ['node.labels.ssd==1'] };

async function openFailed(at: keyof typeof failures, services = describeShop()): Promise<Rig> {
  const rig = await Rig.open(services);
  expect((await rig.deploy(failures[at])).code).toBe(1);
  return rig;
}

/** Checks the exit code and the images that have started, and returns the output. */
async function check(command: Promise<Result>, code: number, started: readonly string[]): Promise<string> {
  const { text, ...result } = await command;
  expect(result, text).toEqual({ code, started });
  return text;
}

describe('upkeep after a failed deploy', () => {
  test.each(['api', 'migrate'] as const)('reaches the old code at once (%s has failed)', async (at) => {
    const rig = await openFailed(at);
    await check(rig.run('secret update shop_pw -', 'second'), 0, ['api:1', 'web:1']);
    expect([rig.listServing('api'), rig.listServing('web')]).toEqual([['api:1 second'], ['web:1 second']]);
    await check(rig.run('service restart shop_web'), 0, ['web:1']);
    await check(rig.run(`${limit} shop_web`), 0, ['web:1']);
    await check(rig.run('service scale shop_web=2'), 0, ['web:1']);
    await check(rig.run('stack restart shop'), 0, firstRelease);
    await check(rig.run('service stop shop_web'), 0, []);
    await check(rig.run('service start shop_web'), 0, ['web:1']);
  });

  test('runs a failed migration again only if the command names it', async () => {
    const rig = await openFailed('migrate');
    await check(rig.run('service restart shop_migrate'), 1, ['bad:2']);
    await check(rig.run(`${limit} shop_migrate`), 1, ['bad:2']);
  });

  test('moves the old code off a drained node', async () => {
    const rig = await openFailed('migrate');
    const [{ nodeId }] = rig.store.view.tasksOfService(rig.getService('api').id);
    expect((await rig.run(`node update --availability drain ${nodeId}`)).started).toContain('api:1');
    await rig.settle(3_000);
    expect(rig.listRunning()).toEqual(firstRelease);
  });

  test('ships a fix of a service whose dependency has lost its update', async () => {
    const rig = await Rig.open(describeShop());
    await rig.deploy({ migrate: 'bad:2', api: 'api:2' });
    await check(rig.update('web', '--image web:2'), 0, ['web:2']);
  });

  test.each([false, true])('runs no migration whose update was dropped (as a job: %s)', async (isJob) => {
    const rig = await openFailed('db', describeShop({}, isJob));
    await check(rig.run('service rollback shop_db'), 0, []);
    await check(rig.run('service restart shop_db'), 0, ['pg:1']);
    await rig.run('stack stop shop');
    await check(rig.run('stack start shop'), 0, firstRelease);
    await check(rig.run(`${limit} shop_migrate`), 0, ['once:1']);
    await check(rig.update('api', '--image api:2'), 1, []);
  });

  test.each([
    ['api', []],
    ['migrate', ['bad:2']],
  ] as const)('starts the old code after a stop (%s has failed)', async (at, retried) => {
    const rig = await openFailed(at);
    await check(rig.run('stack stop shop'), 0, []);
    const text = await check(rig.run('stack start shop'), 0, [...firstRelease, ...retried].sort());
    expect(text).not.toContain('Error');
    expect(rig.listRunning()).toEqual(firstRelease);
  });

  test.each(
    (['api', 'migrate'] as const).flatMap((at) =>
      [`scale shop_${at}=0`, `stop shop_${at}`, `rm shop_${at}`].map((line) => [line, at] as const),
    ),
  )('does not take "service %s" for the success of that service', async (line, at) => {
    const rig = await openFailed(at, describeShop({}));
    await check(rig.run(`service ${line}`), 0, []);
    await rig.world.pass(35_000);
    expect(rig.listRunning('web')).toEqual(['web:1']);
    if (line.startsWith('stop')) await rig.run(`service start -d shop_${at}`);
    expect((await rig.deploy({ migrate: 'once:2', api: 'api:2' })).code).toBe(0);
    expect(rig.listRunning()).toEqual(['api:2', 'pg:1', 'web:2']);
  });

  test("does not take a migration's rollback for a success", async () => {
    const rig = await openFailed('migrate');
    await rig.run('service rollback shop_migrate');
    await check(rig.run('service restart shop_api'), 0, ['api:1']);
    await check(rig.run('service rollback shop_api'), 0, []);
    expect(rig.listRunning()).toEqual(firstRelease);
  });
});

describe('a mend by hand ships nothing until the next deploy', () => {
  test('if it is a migration that now passes', async () => {
    const rig = await openFailed('migrate');
    await check(rig.update('migrate', '--image once:2'), 0, ['once:2']);
    await rig.world.pass(30_000);
    expect(rig.listRunning()).toEqual(firstRelease);
    await check(rig.deploy({ migrate: 'once:2' }), 0, ['api:2', 'web:2']);
  });

  test('if it is a dependency that now works', async () => {
    const rig = await Rig.open(describeShop({}));
    await rig.deploy({ api: 'bad:2', web: 'web:2' });
    await check(rig.update('api', '--image api:2'), 0, ['api:2']);
    expect(rig.listRunning('web')).toEqual(['web:1']);
    await check(rig.deploy({ api: 'api:2' }), 0, ['web:2']);
  });
});

describe('the way back', () => {
  test('survives scaling during the wait', async () => {
    const rig = await Rig.open(describeShop());
    rig.services.api.deploy.placement = nowhere;
    await rig.deploy({ api: 'api:2', web: 'bad:2' }, '-d');
    await check(rig.run('service scale shop_web=2'), 0, ['web:1']);
    await rig.run('node update --label-add ssd=1 a1');
    await rig.settle(3_000);
    expect(rig.getService('web').updateStatus.state).toBe('rollback_completed');
    expect(rig.listRunning('web')).toEqual(['web:1', 'web:1']);
  });

  test('leads to what ran, however many updates were dropped', async () => {
    const rig = await openFailed('migrate');
    for (let tag = 3; tag < 16; tag++) await rig.update('api', `-d --image api:${tag}`);
    await check(rig.deploy({ migrate: 'once:4', api: 'bad:4', web: 'web:1' }), 1, ['api:1', 'bad:4', 'once:4']);
  });

  test('leads to a release that was scaled to 0 for the next deploy', async () => {
    const rig = await Rig.open(describeShop());
    await rig.deploy({ migrate: 'once:2', api: 'api:2' });
    await rig.run('service scale shop_api=0');
    await rig.deploy({ migrate: 'bad:3', api: 'api:3' });
    await rig.run('stack rollback shop');
    expect(rig.getService('api').spec.TaskTemplate.ContainerSpec.Image).toBe('api:2');
  });

  test.each([
    ['crashed', 'bad:2', undefined],
    ['found no node', 'api:2', nowhere],
  ])('is found for a release that has %s, and that a second deploy has not tried', async (_, api, placement) => {
    const rig = await Rig.open(describeShop({ order: 'start-first' }));
    rig.services.api.deploy.placement = placement;
    await rig.deploy({ api });
    await rig.deploy({ db: 'absent:3' });
    await check(rig.run('stack rollback shop'), 0, []);
    expect(rig.getService('api').spec.TaskTemplate.ContainerSpec.Image).toBe('api:1');
  });
});

describe('a deploy', () => {
  test('adds no replica to a service whose update it drops', async () => {
    const rig = await Rig.open(describeShop());
    rig.services.web.deploy.replicas = 2;
    const text = await check(rig.deploy(failures.api), 1, []);
    expect(text).toContain('shop_web: Error: service shop_api comes first');
    await check(rig.deploy({ api: 'api:3', web: 'web:3' }), 0, ['api:3', 'web:3']);
  });

  test('waits for a healthy dependency to open its routed port', async () => {
    const services = describeShop();
    services.api['x-routes'] = ['a.test:80,tls=off'];
    const rig = await Rig.open(services);
    await rig.world.pass(8_000);
    await check(rig.deploy({ api: 'deaf:2', web: 'web:2' }), 1, ['deaf:2']);
  });

  test('counts a migration that has completed on a host that has died since', async () => {
    const rig = await Rig.open(describeShop());
    const [{ nodeId }] = rig.store.view.tasksOfService(rig.getService('migrate').id);
    await rig.setPower(
      rig.world.agents.find(({ name }) => name === nodeId),
      false,
    );
    await rig.settle(3_000);
    await check(rig.deploy({ web: 'web:2' }), 0, ['web:2']);
  });

  test('with a migration that keeps failing leaves no later command waiting without end', async () => {
    const services = describeShop({}, true);
    services.migrate.restart = undefined;
    const rig = await openFailed('migrate', services);
    expect((await rig.run('service restart shop_web')).code).toBe(0);
    expect(rig.listRunning('web')).toEqual(['web:1']);
    expect((await rig.update('web', '--image web:3')).code).toBe(0);
  });

  test('that mends only the placement of the dependency ships the dropped code', async () => {
    const rig = await Rig.open(describeShop());
    rig.services.api.deploy.placement = nowhere;
    await check(rig.deploy({ web: 'web:2' }), 1, []);
    rig.services.api.deploy.placement = undefined;
    await check(rig.deploy(), 0, ['web:2']);
  });

  test('to a stopped stack starts only the new code', async () => {
    const rig = await Rig.open(describeShop());
    await rig.run('stack stop shop');
    await check(rig.deploy({ ...failures.db, db: 'pg:2' }), 0, []);
    await check(rig.run('stack start shop'), 0, ['api:2', 'once:2', 'pg:2', 'web:2']);
  });
});

describe('a broken dependency', () => {
  const describePair = (use: object, more: object = {}) => ({
    mail: describeServer('mail:1', more),
    web: describeServer('web:1', { depends_on: { mail: use } }),
  });

  test('that still serves keeps a fix back until it is made optional', async () => {
    const rig = await Rig.open(describePair(healthy));
    await rig.deploy({ mail: 'absent:2' });
    const text = await check(rig.deploy({ web: 'web:2' }), 1, []);
    expect(text).toContain('without shop_mail, add "required: false"');
    expect(text).not.toContain('service stop');
    rig.services.web.depends_on.mail = { ...healthy, required: false };
    expect(await check(rig.deploy(), 1, ['web:2'])).not.toContain('shop_web: Error');
  });

  test.each(['pause', 'rollback'])('does not delay an update of its dependant alone (after its %s)', async (action) => {
    const services = describePair(healthy);
    services.mail.deploy.update_config = { ...services.mail.deploy.update_config, failure_action: action };
    const rig = await Rig.open(services);
    await check(rig.deploy({ mail: 'absent:2', web: 'web:2' }), 1, []);
    await check(rig.update('web', '--image web:3'), 0, ['web:3']);
  });

  test('on a dead host keeps a fix back until it is stopped, as advised', async () => {
    const rig = await Rig.open(
      describePair(healthy, { deploy: { placement: { constraints: ['node.hostname==a1'] } } }),
    );
    await rig.setPower(rig.world.agents[0], false);
    await rig.settle(3_000);
    const text = await check(rig.deploy({ mail: 'mail:2', web: 'web:2' }), 1, []);
    await check(rig.run(/"tscluster (service stop \w+)"/.exec(text)[1]), 0, []);
    await check(rig.deploy(), 0, ['web:2']);
  });

  test.each([
    ['service', healthy, {}],
    ['migration', completed, { image: 'once:1', restart: 'no', healthcheck: undefined }],
    ['job', completed, { image: 'once:1', deploy: { mode: 'replicated-job' }, healthcheck: undefined }],
  ])('that is an optional %s keeps the order until it fails or misses its deadline', async (_, use, more) => {
    const rig = await Rig.open(describePair({ ...use, required: false }, more));
    await check(rig.deploy({ mail: 'bad:2', web: 'web:2' }), 1, ['bad:2', 'web:2']);
    rig.services.mail.deploy.placement = nowhere;
    rig.services.added = { ...rig.services.web };
    await rig.deploy({ mail: 'mail:3', web: 'web:3', added: 'added:3' }, '-d');
    await rig.world.pass(10_000);
    expect(rig.listRunning()).toEqual(['web:2']);
    await rig.world.pass(10_000);
    expect(rig.listRunning()).toEqual(['added:3', 'web:3']);
  });

  test('is not assumed where an optional migration runs beyond its deadline', async () => {
    const more = { image: 'once:1', restart: 'no', healthcheck: undefined };
    const rig = await Rig.open(describePair({ ...completed, required: false }, more));
    await rig.deploy({ mail: 'long:2', web: 'web:2' }, '-d');
    await rig.world.pass(28_000);
    expect(rig.listRunning()).toEqual(['long:2', 'web:1']);
    await rig.world.pass(10_000);
    expect(rig.listRunning()).toEqual(['web:2']);
  });
});
