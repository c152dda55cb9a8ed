/** A deploy that adds a service, and fails to update what that service depends on. */
import { expect, test } from 'vitest';
import { afterMigration, describeMigration, recordCompletions } from './migrated-stack.ts';
import { describeServer, healthy, Rig } from './rig.ts';

const warning =
  /shop_web is new, and runs although the update of shop_api has failed.* run "tscluster (service rm shop_web)"/;

test('the deploy says that the service runs beside the old dependency, and how to end that', async () => {
  const rig = await Rig.open({ api: describeServer('api:1', {}, { failure_action: 'rollback' }) });
  rig.services.web = describeServer('web:2', { depends_on: { api: healthy } });
  const { code, text } = await rig.deploy({ api: 'bad:2' });
  expect([code, rig.listRunning(), text]).toEqual([1, ['api:1', 'web:2'], expect.stringMatching(warning)]);
  await rig.run(warning.exec(text)[1]);
  await rig.settle(3_000);
  expect(rig.listRunning()).toEqual(['api:1']);
  expect((await rig.deploy({ api: 'api:3' })).code).toBe(0);
  expect(rig.listRunning()).toEqual(['api:3', 'web:2']);
});

test('a service that awaits a failed migration is named by the rollback, and gets it no further attempt', async () => {
  const rig = await Rig.open({ migrate: describeMigration(), api: describeServer('api:1', afterMigration) });
  rig.services.web = describeServer('web:2', afterMigration);
  rig.refuse('once:2', 'migrate');
  expect((await rig.deploy({ migrate: 'once:2', api: 'api:2' })).text).not.toContain('runs although');
  const { text } = await rig.run('stack rollback shop');
  expect(text).toContain('"tscluster service rm shop_web"');
  const completions = recordCompletions(rig);
  rig.refused.clear();
  await rig.world.pass(100_000);
  expect([completions, rig.listRunning()]).toEqual([[], ['api:1']]);
});

test('the deploy that starts a service after its migration was mended by hand has an entry of its own', async () => {
  const rig = await Rig.open({ migrate: describeMigration(), api: describeServer('api:1', afterMigration) });
  rig.services.web = describeServer('web:2', afterMigration);
  expect((await rig.deploy({ migrate: 'bad:2' })).code).toBe(1);
  expect((await rig.run('service update --no-resolve-image --image once:3 shop_migrate')).code).toBe(0);
  expect(rig.listRunning('web')).toEqual([]);
  const { code, text } = await rig.deploy({ migrate: 'once:3' }, '--rollback-on-failure');
  expect([code, rig.listRunning('web')], text).toEqual([0, ['web:2']]);
  expect(await rig.read('stack history --format {{.Outcome}} shop')).toMatch(/^worked\nfailed.*\nworked\n$/);
});

test('a new service says that its dependency is stopped, and starts once that is started', async () => {
  const rig = await Rig.open({ db: describeServer('pg:1') });
  await rig.run('service stop shop_db');
  rig.services.web = describeServer('web:1', { depends_on: { db: healthy } });
  await rig.deploy({}, '-d');
  // That is longer than an old service waits for a dependency at its start.
  await rig.world.pass(140_000);
  expect(rig.listRunning()).toEqual([]);
  expect(await rig.read('service ps --no-trunc shop_web')).toContain('shop_db has to be healthy first, but is stopped');
  expect((await rig.run('service start shop_db')).code).toBe(0);
  await rig.settle(3_000);
  expect(rig.listRunning()).toEqual(['pg:1', 'web:1']);
});
