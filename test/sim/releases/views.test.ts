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

test('a service whose new code waits for a migration is updating', async () => {
  const rig = await Rig.open(describeShop());
  await rig.deploy({ migrate: 'long:2', api: 'api:2' }, '-d');
  await rig.world.pass(5_000);
  expect((await rig.run('service ls')).text).toMatch(/shop_api .* api:2 +updating\n/);
});

test('a deploy that takes itself back advises no further rollback', async () => {
  const rig = await Rig.open(describeShop({}, true));
  const { text } = await rig.deploy({ migrate: 'bad:2', api: 'api:2' }, '--rollback-on-failure');
  expect(text).toContain('the deploy has failed, and has rolled back shop_api');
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
