/** What a deploy's exit code says about the services that it leaves unchanged, and about routes. */
import { describe, expect, test } from 'vitest';
import { describeServer, healthy, Rig } from './rig.ts';

/** Far longer than a good change takes, so that a deploy which waits for it shows. */
const patient = { 'x-progress-deadline': '10m' };
const unplaceable = { placement: { constraints: ['node.labels.a==b'] } };
const deadline = 'no progress within the progress deadline';
const open = () => Rig.open({ web: describeServer('web:1') });

/** Deploys without a flag, and measures the simulated time until the cluster has settled. */
async function deploy(rig: Rig, images = {}, flags = '') {
  const since = rig.world.clock.monotonic();
  const result = await rig.deploy(images, flags);
  return { ...result, seconds: (rig.world.clock.monotonic() - since) / 1000 };
}

async function openBeside(others: object): Promise<Rig> {
  const rig = await open();
  Object.assign(rig.services, others);
  expect(await rig.deploy({}, '--detach')).toMatchObject({ code: 0 });
  await rig.world.pass(3_000);
  return rig;
}

test('a deploy without a flag fails for a release that never runs', async () => {
  expect(await deploy(await open(), { web: 'bad:2' })).toMatchObject({ code: 1 });
});

test('--timeout needs no other flag, and is refused with --detach before any write', async () => {
  const rig = await open();
  expect(await deploy(rig, { web: 'web:2' }, '--detach --timeout 1m')).toMatchObject({ code: 1, started: [] });
  expect(await deploy(rig, {}, '--timeout 1m')).toMatchObject({ code: 0, started: ['web:2'] });
});

describe('a good change', () => {
  test.each([
    ['crashes', { side: describeServer('bad:1', patient) }, ''],
    ['crashes, under --rollback-on-failure', { side: describeServer('bad:1', patient) }, '--rollback-on-failure'],
    ['has no image, under --quiet', { side: describeServer('absent:1', patient) }, '-q'],
    ['fits no node', { side: describeServer('side:1', { ...patient, deploy: unplaceable }) }, ''],
    ['is global and fits no node', { side: { image: 'side:1', deploy: { mode: 'global', ...unplaceable } } }, ''],
    [
      'waits for a broken one',
      {
        api: describeServer('absent:1', patient),
        side: describeServer('side:1', { ...patient, depends_on: { api: healthy } }),
      },
      '',
    ],
  ])('passes at once beside an unchanged service that %s', async (_, others, flags) => {
    const rig = await openBeside(others);
    const { code, text, seconds } = await deploy(rig, { web: 'web:2' }, flags);
    expect([code, seconds < 60, rig.listRunning('web')], text).toEqual([0, true, ['web:2']]);
    expect(text).toContain('shop_side: WARNING: it ');
    expect(text).not.toMatch(/rollback|Error/);
  });

  test('says nothing of a schedule, of 0 replicas, of a stopped service or of a seed', async () => {
    const rig = await openBeside({
      cron: { image: 'once:1', 'x-schedule': '0 3 * * *', deploy: { mode: 'replicated-job' } },
      none: { image: 'side:1', deploy: { replicas: 0 } },
      off: describeServer('side:1'),
      seed: { image: 'once:1', deploy: { restart_policy: { condition: 'none' } } },
    });
    await rig.run('service stop shop_off');
    const { code, text } = await deploy(rig, { web: 'web:2' });
    expect([code, text]).toEqual([0, expect.not.stringContaining('WARNING')]);
  });

  test('fails if it cannot start without the broken service', async () => {
    const rig = await openBeside({ api: describeServer('absent:1') });
    rig.services.front = describeServer('front:1', { depends_on: { api: healthy } });
    const { code, text } = await deploy(rig);
    expect([code, text]).toEqual([
      1,
      expect.stringMatching(/shop_front: Error: it waits for shop_api.*shop_api: Error/s),
    ]);
  });

  test('is judged with an unchanged service whose first start it sets off', async () => {
    const front = describeServer('bad:1', { depends_on: { api: healthy } });
    const rig = await openBeside({ api: describeServer('absent:1'), front });
    const { code, text } = await deploy(rig, { api: 'api:2' });
    expect([code, text]).toEqual([1, expect.stringContaining('shop_front: Error')]);
    expect(await rig.read('stack history --format {{.Outcome}} shop')).toMatch(/^.*failed: shop_front/);
  });

  test('gives that service its whole deadline, however long it has waited', async () => {
    const front = describeServer('front:1', { depends_on: { api: healthy } });
    const rig = await openBeside({ api: describeServer('absent:1'), front });
    await rig.world.pass(60_000);
    const { code, text } = await deploy(rig, { api: 'api:2' });
    expect([code, rig.listRunning('front')], text).toEqual([0, ['front:1']]);
  });
});

test('a bad change beside a broken service fails, and ends with its own cause', async () => {
  const rig = await openBeside({ side: describeServer('absent:1', patient) });
  const { code, text, seconds } = await deploy(rig, { web: 'bad:2' });
  expect([code, seconds < 60], text).toEqual([1, true]);
  expect(text).toMatch(/shop_side: WARNING.*shop_web: Error/s);
});

describe('a deploy that repeats the last one', () => {
  test.each([
    ['crashes', describeServer('bad:1', { 'x-progress-deadline': '2m' })],
    ['fits no node', describeServer('side:1', { 'x-progress-deadline': '2m', deploy: unplaceable })],
  ])('fails without a new wait for a service that %s, and has never worked', async (_, side) => {
    const rig = await openBeside({ side });
    await rig.world.pass(130_000);
    const { code, text, seconds } = await deploy(rig);
    expect([code, seconds < 60], text).toEqual([1, true]);
    expect(text).toContain(`shop_side: Error: ${deadline}`);
    expect(text).not.toContain('rollback');
  });

  test('fails again for its own new service, after the rest was rolled back', async () => {
    const rig = await open();
    rig.services.side = describeServer('bad:1');
    for (let run = 0; run < 2; run++) {
      const { code, text } = await deploy(rig, { web: 'web:2' }, '--rollback-on-failure');
      expect(code, text).toBe(1);
    }
  });

  test('only warns of a service that has worked, also when no stored task shows that any more', async () => {
    const rig = await open();
    await rig.world.pass(3_000);
    rig.refuse('web:1', 'web');
    for (const { executor } of rig.world.agents) for (const id of executor.running()) executor.exit(id, 1);
    await rig.world.pass(180_000);
    expect(rig.getService('web').workedVersion).toBeDefined();
    const { code, text } = await deploy(rig);
    expect([code, text]).toEqual([0, expect.stringContaining('shop_web: WARNING')]);
  });
});

describe('a new route', () => {
  const describeSite = (image: string, port: number, more = {}) =>
    describeServer(image, {
      'x-progress-deadline': undefined,
      deploy: {},
      'x-routes': [`a.test:${port},tls=off`],
      ...more,
    });

  async function openWithSite(site: object, showsListeners = true): Promise<Rig> {
    const rig = await open();
    for (const { programs } of rig.world.agents) programs.showsListeners = showsListeners;
    rig.services.site = site;
    return rig;
  }

  test.each([
    ['another port', describeSite('good', 8080), 60, '0.0.0.0:80'],
    [
      'another port, at its own deadline',
      describeSite('good', 8080, { 'x-progress-deadline': '90s' }),
      90,
      '0.0.0.0:80',
    ],
    ['loopback', describeSite('loopback', 80), 10, '127.0.0.1:80'],
  ])('fails the deploy if its program listens on %s', async (_, site, patience, listener) => {
    const { code, text, seconds } = await deploy(await openWithSite(site));
    expect([code, seconds >= patience && seconds < patience + 25], text).toEqual([1, true]);
    expect(text).toMatch(new RegExp(`Error: http://a.test does not work, since .* listens on ${listener}, but`));
  });

  test('that is wrong fails the same deploy again, but no change of another service, nor its fix', async () => {
    const rig = await openWithSite(describeSite('good', 8080, { 'x-progress-deadline': '12s' }));
    expect([(await deploy(rig)).code, (await deploy(rig)).code]).toEqual([1, 1]);
    const beside = await deploy(rig, { web: 'web:2' });
    expect(beside).toMatchObject({
      code: 0,
      text: expect.stringContaining('WARNING: http://a.test does not work yet'),
    });
    rig.services.site = describeSite('good', 80);
    expect(await deploy(rig)).toMatchObject({ code: 0, text: expect.stringContaining('shop_site: http://a.test') });
  });

  test('does not fail the deploy if the node cannot tell where its program listens', async () => {
    expect(await deploy(await openWithSite(describeSite('good', 8080), false))).toMatchObject({ code: 0 });
  });
});
