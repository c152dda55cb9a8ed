/** What a rollback does with a `secret update` or `config update`, and what repeating one does. */
import { describe, expect, test } from 'vitest';
import { describeServer, describeShop, Rig } from './rig.ts';

const updatePassword = 'secret update shop_pw -';
const updateSite = 'config update shop_site -';
const kept = 'keeps the updated content of';
const givenUp = 'returns to the last content of';

/** Opens a service without dependencies, which crashes with every typo. */
async function openWeb(files: object, update: object = {}): Promise<Rig> {
  const rig = await Rig.open({ web: describeServer('web:1', files, update) });
  for (const typo of ['typo', 'typo1', 'typo2', 'typo3']) rig.refuse(typo, 'web');
  return rig;
}

describe('each of three bad configs in a row is rolled back', () => {
  test.each(['rollback', 'pause'])('with the failure action %s', async (action) => {
    const rig = await openWeb({ configs: ['site'] }, { failure_action: action });
    for (const typo of ['typo1', 'typo2', 'typo3']) {
      expect((await rig.run(updateSite, typo)).code).toBe(1);
      if (action === 'pause') await rig.run('service rollback shop_web');
      expect([typo, rig.listServing('web')]).toEqual([typo, ['web:1 plain']]);
    }
  });
});

test('a bad secret is rolled back after a deploy has undone a good rotation', async () => {
  const rig = await openWeb({ secrets: ['pw'] }, { failure_action: 'rollback' });
  await rig.run(updatePassword, 'second');
  await rig.deploy();
  expect(rig.listServing('web')).toEqual(['web:1 first']);
  await rig.run(updatePassword, 'typo');
  expect(rig.listServing('web')).toEqual(['web:1 first']);
});

test('a typo during an update has its way back in the problems', async () => {
  const rig = await Rig.open(describeShop({ failure_action: 'rollback', order: 'stop-first' }));
  rig.refuse('typo', 'api', 'web');
  await rig.update('api', '-d --image api:2');
  const { code, text } = await rig.run(updatePassword, 'typo');
  expect(code, text).toBe(1);
  await rig.world.pass(30_000);
  expect(rig.listServing('api')).toEqual([]);
  for (const line of rig.listAdvised()) await rig.run(line.replace('tscluster ', ''));
  expect([rig.listServing('api'), rig.listServing('web')]).toEqual([['api:1 first'], ['web:1 first']]);
});

describe("the manual's table of secrets in a rollback", () => {
  test.each([
    ['web:2', 'second', 'stack rollback shop', 'web:1 second', kept],
    ['bad:2', 'second', 'stack rollback shop', 'web:1 second', kept],
    ['web:2', 'typo', 'stack rollback shop', 'web:1 first', givenUp],
    ['bad:2', 'second', 'service rollback shop_web', 'web:1 second', kept],
    ['web:2', 'second', 'service rollback shop_web', 'web:2 first', undefined],
    ['web:2', 'typo', 'service rollback shop_web', 'web:2 first', undefined],
    ['web:2', 'second', 'service rollback --to 1 shop_web', 'web:1 first', undefined],
  ])('after %s and the password "%s", "%s" ends on %s', async (image, password, line, serving, told) => {
    const rig = await openWeb({ secrets: ['pw'] });
    await rig.deploy({ web: image });
    await rig.run(updatePassword, password);
    const { code, text } = await rig.run(line);
    const said = [kept, givenUp].filter((one) => text.includes(`shop_web ${one} secret shop_pw`));
    expect([code, rig.listServing('web'), said], text).toEqual([0, [serving], told ? [told] : []]);
  });

  test('the content with which a deploy has worked stays, and returns with --with-secrets', async () => {
    const rig = await openWeb({ secrets: ['pw'] });
    rig.writeFile('pw', 'second');
    await rig.deploy({ web: 'web:2' });
    const { text } = await rig.run('stack rollback shop');
    expect([rig.listServing('web'), text]).toEqual([
      ['web:1 second'],
      expect.stringContaining(`${kept} secret shop_pw`),
    ]);
    await rig.run(/"tscluster (stack rollback .*--with-secrets shop)"/.exec(text)[1]);
    expect(rig.listServing('web')).toEqual(['web:1 first']);
  });

  test('with a volume, a rollback that stops at code which crashes leaves the choice to the user', async () => {
    const rig = await openWeb({ secrets: ['pw'], volumes: ['/srv:/data'] });
    await rig.deploy({ web: 'bad:2' });
    await rig.run(updatePassword, 'second');
    expect((await rig.run('service rollback shop_web')).text).toMatch(/can use its data.*--to REVISION shop_web/);
    expect(rig.listAdvised()).toEqual([]);
  });

  test.each([
    ['service rollback shop_web', {}],
    ['stack rollback shop', { volumes: ['/srv:/data'] }],
  ])('after a typo on code that never worked, "%s" advises a second rollback (%j)', async (line, more) => {
    const rig = await openWeb({ secrets: ['pw'], ...more });
    await rig.deploy({ web: 'bad:2' });
    await rig.run(updatePassword, 'typo');
    const { code, text } = await rig.run(line);
    expect(code).toBe(1);
    await rig.run(/"tscluster (\w+ rollback [^"]+)"/.exec(text)[1]);
    expect(rig.listServing('web')).toEqual(['web:1 first']);
  });
});

describe('a rollback of code gives up the content that has crashed', () => {
  test.each([0, 600_000])('also after a further try has crashed for %i ms', async (crashingMs) => {
    const rig = await openWeb({ configs: ['site'] });
    await rig.run(updateSite, 'typo');
    await rig.update('web', '--env-add DEBUG=1');
    await rig.world.pass(crashingMs);
    const { code, text } = await rig.run('service rollback shop_web');
    expect([code, rig.listServing('web')], text).toEqual([0, ['web:1 plain']]);
    expect(text).toContain(`shop_web ${givenUp} config shop_site`);
  });

  test('and keeps the other file', async () => {
    const rig = await openWeb({ secrets: ['pw'], configs: ['site'] });
    await rig.deploy({ web: 'web:2' });
    await rig.run(updatePassword, 'second');
    await rig.run(updateSite, 'typo');
    const { text } = await rig.run('stack rollback shop');
    expect(rig.listServing('web')).toEqual(['web:1 second plain']);
    expect(text).toMatch(new RegExp(`${kept} secret shop_pw\n.*${givenUp} config shop_site`, 's'));
  });

  test.each([
    ['secret came back and has served', updatePassword, [], 'web:1 first plain'],
    ['config came back and has served', updateSite, [], 'web:1 first plain'],
    ['secret came back but is revoked', updatePassword, ['web'], 'web:1 second plain'],
  ])("for the last that has served, if the deploy's own %s", async (_, update, refusers, serving) => {
    const rig = await openWeb({ secrets: ['pw'], configs: ['site'] });
    await rig.deploy({ web: 'web:2' });
    await rig.run(update, 'second');
    rig.refuse('first', ...refusers);
    await rig.deploy();
    await rig.run(update, 'typo');
    const { code, text } = await rig.run('stack rollback --to 1 shop');
    expect([code, rig.listServing('web')], text).toEqual([0, [serving]]);
  });

  test.each([false, true])('in a dependant too, for the last good content (stopped: %s)', async (isStopped) => {
    const rig = await Rig.open(describeShop({}));
    rig.refuse('typo', 'api', 'web');
    await rig.deploy({ api: 'api:2', web: 'web:2' });
    if (isStopped) await rig.run('service stop shop_web');
    for (const password of ['second', 'typo']) await rig.run(updatePassword, password);
    expect((await rig.run('stack rollback shop')).text).toContain(`shop_api ${givenUp} secret shop_pw`);
    if (isStopped) await rig.run('service start shop_web');
    expect([rig.listServing('api'), rig.listServing('web')]).toEqual([['api:1 second'], ['web:1 second']]);
  });
});

describe.each([
  ['rollback', 'stop-first'],
  ['pause', 'stop-first'],
  ['pause', 'start-first'],
])('a password that fails in a dependency (%s, %s)', (failure_action, order) => {
  /** The database does not have the new password yet, so the API crashes with it. */
  async function openFailed(): Promise<{ rig: Rig; text: string }> {
    const services = describeShop({ failure_action, order });
    services.api.configs = ['site'];
    const rig = await Rig.open(services);
    rig.refuse('second', 'api');
    const { code, text } = await rig.run(updatePassword, 'second');
    expect(code).toBe(1);
    return { rig, text };
  }

  test('reaches it and its dependant when the command is repeated', async () => {
    const { rig } = await openFailed();
    rig.refused.clear();
    const { code, text } = await rig.run(updatePassword, 'second');
    await rig.settle(3_000);
    const serving = [rig.listServing('api'), rig.listServing('web')];
    expect([code, serving], text).toEqual([0, [['api:1 second plain'], ['web:1 second']]]);
  });

  test('stays out of the dependant if the repeated command fails too, or another file is updated', async () => {
    const { rig } = await openFailed();
    expect((await rig.run(updatePassword, 'second')).code).toBe(1);
    expect(rig.getService('api').updateStatus.state).toBe(failure_action === 'pause' ? 'paused' : 'rollback_completed');
    await rig.run(updateSite, 'fancy');
    await rig.settle(3_000);
    expect(rig.listServing('web')).toEqual(['web:1 first']);
  });

  test('does not keep the dependant from starting', async () => {
    const { rig } = await openFailed();
    await rig.run('service stop shop_web');
    await rig.run('service start -d shop_web');
    await rig.world.pass(130_000);
    expect(rig.listServing('web')).toEqual(['web:1 first']);
  });

  test.each(['the command', 'its repetition'])('is rolled back as %s advises', async (by) => {
    let { rig, text } = await openFailed();
    if (by === 'its repetition') ({ text } = await rig.run(updatePassword, 'second'));
    for (const line of new Set(text.match(/(?<=tscluster )\w+ rollback \w+/g).toSorted())) await rig.run(line);
    const specs = ['api', 'web'].map((key) => rig.readParts(rig.getService(key).spec.TaskTemplate).join(' '));
    expect([...specs, ...rig.listServing('api')]).toEqual(['api:1 first plain', 'web:1 first', 'api:1 first plain']);
  });
});
