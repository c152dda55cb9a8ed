/** `stack rollback` after failed deploys, judged by the containers that start. */
import { describe, expect, test } from 'vitest';
import { routesOf } from '../../../src/model/routes/routing.ts';
import { completed, describeServer, describeShop, healthy, Rig } from './rig.ts';

const rollback = 'stack rollback shop';
const firstRelease = ['api:1', 'pg:1', 'web:1'];
const cleanup = () => ({
  image: 'once:1',
  restart: 'no',
  depends_on: { api: healthy },
  deploy: { mode: 'replicated-job' },
});

function listPasswords(rig: Rig): readonly string[] {
  return rig.listSpecs().flatMap((spec) => rig.readParts(spec).slice(1));
}

describe('after two failed tries', () => {
  test.each([
    ['the API', { api: 'absent:2', web: 'web:2' }, { api: 'absent:3', web: 'web:3' }],
    ['only the API', { api: 'absent:2', web: 'web:2' }, { api: 'absent:3' }],
    ['the migration', { migrate: 'bad:2', api: 'api:2' }, { migrate: 'bad:3', api: 'api:3' }],
    ['only the migration', { migrate: 'bad:2', api: 'api:2', web: 'web:2' }, { migrate: 'bad:3' }],
    ['the same database', { db: 'absent:2', api: 'api:2' }, { api: 'api:3' }],
  ])('of %s, the one advised rollback returns to what runs', async (_, first, second) => {
    const rig = await Rig.open(describeShop());
    for (const images of [first, second]) {
      const { code, text } = await rig.deploy(images);
      expect([code, ...new Set(text.match(/\w+ rollback shop\w*/g))], text).toEqual([1, rollback]);
      expect(rig.listAdvised()).toEqual([`tscluster ${rollback}`]);
    }
    expect(await rig.run(rollback)).toMatchObject({ code: 0, started: [] });
    expect(await rig.run('stack restart shop')).toMatchObject({ code: 0, started: firstRelease });
  });

  test('the automatic rollback of the second skips the first', async () => {
    const rig = await Rig.open(describeShop());
    await rig.deploy({ migrate: 'bad:2', api: 'bad:2' });
    expect(await rig.deploy({ migrate: 'once:3', api: 'bad:3' })).toMatchObject({
      started: ['api:1', 'bad:3', 'once:3'],
    });
    expect(rig.listRunning()).toEqual(firstRelease);
  });

  test.each([
    ['both', 'worker:2', 'worker:3', true],
    ['the first', 'worker:2', 'worker:2', true],
    ['the second', 'worker:1', 'worker:3', false],
  ])('a worker that took %s returns by a choice if it has served before', async (_, second, third, mustChoose) => {
    const web = describeServer('web:1', {}, { failure_action: 'rollback' });
    const rig = await Rig.open({ web, worker: describeServer('worker:1') });
    await rig.deploy({ web: 'bad:2', worker: second });
    await rig.deploy({ web: 'bad:3', worker: third });
    const { code, text } = await rig.run(rollback);
    const choices = Array.from(text.matchAll(/"tscluster (stack rollback --to \d shop)"/g), ([, line]) => line);
    expect([code, choices.length], text).toEqual(mustChoose ? [1, 2] : [0, 0]);
    if (mustChoose) {
      expect(rig.listRunning()).toEqual(['web:1', third]);
      expect((await rig.run(choices[1])).code).toBe(0);
    }
    expect(rig.listRunning()).toEqual(['web:1', 'worker:1']);
  });
});

test.each(['service restart shop_api', 'secret update shop_pw -', 'stack stop shop'])(
  'the rollback of a failed migration is still offered after "%s", and brings none of its code',
  async (line) => {
    const services = describeShop({}, true);
    services.migrate.restart = undefined;
    const rig = await Rig.open(services);
    expect((await rig.deploy({ migrate: 'bad:2', api: 'api:2' })).text).toContain(`"tscluster ${rollback}"`);
    expect(rig.listAdvised()).toEqual([`tscluster ${rollback}`]);
    expect((await rig.run(line, 'second')).code).toBe(0);
    expect(await rig.read('stack history --format {{.Status}} shop')).toContain('rollback target');
    expect((await rig.run(rollback)).code).toBe(0);
    if (line.includes(' stop ')) expect((await rig.run('stack start shop')).code).toBe(0);
    await rig.settle(3_000);
    expect(rig.listRunning()).toEqual(firstRelease);
  },
);

test('a change by hand that fails is advised its own rollback', async () => {
  const rig = await Rig.open({ web: describeServer('web:1') });
  await rig.deploy({ web: 'web:2' });
  await rig.update('web', '--image bad:3');
  expect(rig.listAdvised()).toEqual(['tscluster service rollback shop_web']);
});

test.each([
  ['pause', 'stack start shop', ['api:1']],
  ['rollback', 'stack start shop', ['api:1']],
  ['pause', 'service update --no-resolve-image --image api:3 shop_api', ['api:3']],
  ['rollback', 'service update --no-resolve-image --image api:3 shop_api', ['api:3']],
  ['pause', 'service update --no-resolve-image --limit-memory 1G shop_cleanup', ['once:1']],
  ['rollback', 'service update --no-resolve-image --limit-memory 1G shop_cleanup', ['once:1']],
])(
  'a job that has waited for a failed API (%s) runs with a later deploy, and not with "%s"',
  async (failure_action, line, started) => {
    const rig = await Rig.open({ api: describeServer('api:1', {}, { failure_action }), cleanup: cleanup() });
    expect((await rig.deploy({ api: 'absent:2', cleanup: 'once:2' })).text).toContain(rollback);
    expect(await rig.run(rollback)).toEqual({
      code: 0,
      started: [],
      text: expect.stringContaining('Discarding the update of shop_cleanup'),
    });
    if (line.includes(' start ')) await rig.run('stack stop shop');
    expect(await rig.run(line)).toMatchObject({ code: 0, started });
    expect(await rig.deploy({ api: 'api:4' })).toMatchObject({ code: 0, started: ['api:4', 'once:2'] });
  },
);

test.each([
  ['API', { api: 'absent:2', web: 'web:2' }],
  ['migration', { migrate: 'bad:2', api: 'api:2', web: 'web:2' }],
  ['migration that only the API needs', { migrate: 'bad:2', api: 'api:2' }],
])('after a failed %s, the rollback gives every service the rotated password', async (_, images) => {
  const worker = describeServer('worker:1', { depends_on: { migrate: completed, api: healthy }, secrets: ['pw'] });
  const rig = await Rig.open({ ...describeShop(), worker });
  await rig.deploy(images);
  await rig.run('secret update shop_pw -', 'second');
  expect(rig.listAdvised()).toEqual([`tscluster ${rollback}`]);
  const { code, text, started } = await rig.run(rollback);
  expect([code, started.filter((image) => !image.endsWith(':1'))], text).toEqual([0, []]);
  expect(text).toContain('shop_api keeps the updated content of secret shop_pw');
  await rig.settle(3_000);
  expect(listPasswords(rig), rig.transcript.join('\n')).toEqual(['second', 'second', 'second']);
  expect(await rig.run('stack rollback --to 1 shop')).toMatchObject({ code: 0, started: [] });
});

test('a wrong password that has failed in a dependency reaches no dependant', async () => {
  const rig = await Rig.open(describeShop());
  rig.refuse('wrong', 'api');
  expect(await rig.run('secret update shop_pw -', 'wrong')).toMatchObject({ code: 1, started: ['api:1'] });
  expect(listPasswords(rig)).toEqual(['first', 'first']);
});

describe('--rollback-on-failure', () => {
  const flag = '--rollback-on-failure';

  test('takes a deploy back whose new service crashes until its deadline', async () => {
    const rig = await Rig.open({ web: describeServer('web:1') });
    rig.services.worker = describeServer('bad:2');
    expect(await rig.deploy({ web: 'web:2' }, flag)).toMatchObject({ code: 1 });
    expect(rig.listRunning('web')).toEqual(['web:1']);
  });

  test('takes a deploy back whose new service fits no node until its deadline', async () => {
    const rig = await Rig.open({ web: describeServer('web:1') });
    rig.services.worker = describeServer('worker:2');
    rig.services.worker.deploy.placement = { constraints: ['node.labels.a==b'] };
    expect(await rig.deploy({ web: 'web:2' }, flag)).toMatchObject({ code: 1 });
    expect(rig.listRunning('web')).toEqual(['web:1']);
  });

  test('leaves a service that somebody has changed during the deploy', async () => {
    const rig = await Rig.open({ api: describeServer('api:1'), web: describeServer('web:1') });
    rig.services.worker = describeServer('bad:2');
    rig.world.clock.timer(5_000, () => {
      const { id, meta, spec } = rig.getService('web');
      const request = { id, version: meta.version, spec: { ...spec, Labels: { ...spec.Labels, team: 'shop' } } };
      rig.world.run(rig.world.leader().process.manager.backend.call('service.update', request));
    });
    const { text } = await rig.deploy({ api: 'api:2', web: 'web:2' }, flag);
    expect(text).toContain('Not undone: shop_web has been changed again since');
    expect([rig.listRunning('api'), rig.listRunning('web')]).toEqual([['api:1'], ['web:2']]);
  });

  test('gives a route back that was handed over before the migration failed', async () => {
    const routes = [{ host: 'shop.test', port: 80, tls: 'off', allow: ['10.0.0.0/8'] }];
    const needs = { depends_on: { migrate: completed } };
    const rig = await Rig.open({
      migrate: { image: 'once:1', restart: 'no' },
      api: describeServer('api:1', needs),
      web: describeServer('web:1', { ...needs, 'x-routes': routes }),
    });
    Object.assign(rig.services, {
      api: describeServer('api:2', { ...needs, 'x-routes': routes }),
      web: describeServer('web:2', needs),
    });
    const { text } = await rig.deploy({ migrate: 'bad:2' }, flag);
    expect(
      ['api', 'web'].map((key) => routesOf(rig.getService(key).spec).length),
      text,
    ).toEqual([0, 1]);
  });

  test('ends the migration of a deploy that follows one which has served in part', async () => {
    const rig = await Rig.open({
      migrate: { image: 'once:1', 'x-progress-deadline': '12s' },
      api: describeServer('api:1', { depends_on: { migrate: completed } }),
      web: describeServer('web:1'),
      side: describeServer('side:1'),
    });
    await rig.deploy({ web: 'web:2', side: 'absent:2' });
    rig.refuse('once:3', 'migrate');
    const { text } = await rig.deploy({ migrate: 'once:3', api: 'api:3', web: 'web:3', side: 'side:1' }, flag);
    expect(text).toContain('service by service');
    rig.refused.clear();
    await rig.world.pass(60_000);
    expect(rig.transcript.slice(rig.transcript.findLastIndex((one) => one.includes('exit 1'))).join()).not.toContain(
      'migrate starts',
    );
    expect([rig.listRunning(), rig.getService('api').next]).toEqual([['api:1', 'side:1', 'web:2'], undefined]);
  });

  test('lets the running attempt of a migration end that has failed until its deadline', async () => {
    const deploy = { mode: 'replicated-job', restart_policy: { delay: '3s' } };
    const rig = await Rig.open({
      migrate: { image: 'once:1', 'x-progress-deadline': '2s', deploy },
      api: describeServer('api:1', { depends_on: { migrate: completed } }),
      // Its verdict comes during the second attempt.
      web: describeServer('web:1', {}, { monitor: '25s' }),
    });
    rig.exits.long = [15_000, 1];
    const besideOldCode: string[] = [];
    rig.observer = { noteStart: (_, image) => image === 'web:1' && besideOldCode.push(...rig.listRunning('migrate')) };
    const { code, text } = await rig.deploy({ migrate: 'long:2', api: 'api:2', web: 'web:2' }, flag);
    expect(text).toMatch(/waiting for the running attempt.*has rolled back shop_api and shop_web/s);
    await rig.settle(10_000);
    expect([code, besideOldCode, rig.listRunning()]).toEqual([1, [], ['api:1', 'web:1']]);
  });
});

test('a rollback keeps the new task, which alone listens, until the old release does', async () => {
  const rig = await Rig.open({ web: describeServer('web:1') });
  const site = { 'x-routes': ['a.test:80,tls=off'], 'x-progress-deadline': '1m' };
  rig.services.site = describeServer('slow:1', site, { order: 'start-first', monitor: '8s' });
  await rig.deploy({}, '-d');
  await rig.world.pass(3_000);
  await rig.update('site', '-d --image good:2');
  await rig.world.pass(4_000);
  expect(rig.listRunning('site')).toEqual(['good:2', 'slow:1']);
  await rig.run('service rollback -d shop_site');
  await rig.world.pass(6_000);
  expect(rig.listRunning('site')).toContain('good:2');
  await rig.world.pass(30_000);
  expect(rig.listRunning('site')).toEqual(['slow:1']);
});
