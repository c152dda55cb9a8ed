/** The views show what runs, and who has made it so. */
import { expect, test } from 'vitest';
import { describeServer, describeShop, Rig } from './rig.ts';

function openWeb(replicas: number, update: object = {}): Promise<Rig> {
  const web = describeServer('web:1', {}, update);
  return Rig.open({ web: { ...web, deploy: { ...web.deploy, replicas } } });
}

test.each(['stop-first', 'start-first'])('the lists count the replicas that a %s update has reached', async (order) => {
  const rig = await openWeb(4, { delay: '1h', order });
  expect((await rig.run('service ls')).text).not.toContain('UPDATE');
  await rig.deploy({ web: 'web:2' }, '-d');
  await rig.world.pass(10_000);
  expect(rig.listRunning()).toEqual(['web:1', 'web:1', 'web:1', 'web:2']);
  for (const line of ['service ls', 'stack services shop'])
    expect((await rig.run(line)).text).toMatch(/4\/4 +web:2 +updating 1\/4/);
  expect((await rig.run('stack ls')).text).toMatch(/shop +1 +1 updating\n/);
});

test('each view says what waits, and for what', async () => {
  const rig = await Rig.open(describeShop());
  await rig.deploy({ migrate: 'long:2', api: 'api:2' }, '-d');
  await rig.world.pass(5_000);
  const reason = 'service shop_migrate has to complete first';
  const show = async (line: string) => (await rig.run(line)).text;
  expect(await show('service ls')).toMatch(/shop_api .* api:1 +waiting\n/);
  for (const line of ['service ls', 'stack services shop', 'service ps shop_api', 'stack ps shop', 'stack ls'])
    expect(await show(line), line).toContain(`shop_api waits: ${reason}\n`);
  expect(await show('service history shop_api')).toMatch(/\n- .* api:2 .* waiting +image: api:1 -> api:2\n1 .* \* /);
  expect(await show('service history --format {{.Revision}} shop_api')).toBe('1\n');
  expect(await show('service inspect --pretty shop_api')).toMatch(
    /State:\s+waiting\n.*\n Image:\s+api:2\n.*complete first/,
  );
  expect(await show('service explain shop_api')).toContain(`Its next update waits: ${reason}`);
  expect(rig.listRunning('api')).toEqual(['api:1']);
});

test('each view says why an update was dropped, until the advised rollback', async () => {
  const rig = await Rig.open(describeShop());
  await rig.deploy({ migrate: 'bad:2', api: 'api:2', web: 'web:2' });
  const why = 'update of shop_api was dropped: service shop_migrate comes first, but has failed';
  const show = async (line: string) => (await rig.run(line)).text;
  expect(await show('service ls')).toMatch(/shop_api .* api:1 +dropped\n/);
  const lists = ['service ls', 'stack services shop', 'stack ps shop'];
  for (const line of [...lists, ...['ps', 'history', 'explain'].map((verb) => `service ${verb} shop_api`)])
    expect((await show(line)).split(why), line).toHaveLength(2);
  expect(await show('service ls'), 'one cause is one problem').not.toContain('update of shop_web');
  expect(await show('service history shop_api')).toMatch(/\n- .* api:2 .* dropped /);
  expect(await show('service inspect --pretty shop_api')).toMatch(/State:\s+dropped/);
  expect(await show('stack diff --resolve-image never shop')).toContain('api:1 -> api:2');
  expect(rig.listAdvised()).toEqual(['tscluster stack rollback shop']);
  expect((await rig.run('stack rollback shop')).code).toBe(0);
  expect(await show('service ls')).not.toContain('dropped');
});

test('a deploy that takes itself back advises no further rollback', async () => {
  const rig = await Rig.open(describeShop({}, true));
  const { code, text } = await rig.deploy({ migrate: 'bad:2', api: 'api:2' }, '--rollback-on-failure');
  expect([code, rig.getService('api').next, rig.listAdvised()]).toEqual([1, undefined, []]);
  expect(text).not.toContain('stack rollback');
});

test('the history tells a scaling apart from the revision before it', async () => {
  const rig = await openWeb(1);
  const readChanges = async () => (await rig.run('service history --format {{.Changes}} shop_web')).text.split('\n');
  await rig.update('web', '--image web:2 --replicas 2');
  rig.world.clock.stepWall(3 * 3_600_000);
  for (const count of [4, 3]) await rig.run(`service scale shop_web=${count}`);
  const scaled =
    /^image: web:1 -> web:2; deploy.replicas: 1 -> 2; later deploy.replicas: 2 -> 3 \(last by .+, \d+ seconds ago\)$/;
  expect((await readChanges())[0]).toMatch(scaled);
  await rig.update('web', '--image web:3');
  expect((await readChanges()).slice(0, 2)).toEqual(['image: web:2 -> web:3', expect.stringMatching(scaled)]);
});
