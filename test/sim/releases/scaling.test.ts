/** Scaling a service whose update waits, or whose dependency has failed. */
import { expect, test } from 'vitest';
import { afterMigration, describeMigratedStack, describeMigration } from './migrated-stack.ts';
import { describeServer, healthy, Rig } from './rig.ts';

const afterApi = { depends_on: { api: healthy } };

test.each([
  ['is a job', { deploy: { mode: 'replicated-job' } }, '-d'],
  ['has no restart policy', {}, '--wait'],
])('scaling does not wait for a failing migration that %s, and is retried', async (_, migration, flags) => {
  const services = describeMigratedStack({ ...migration, 'x-progress-deadline': '60s' });
  services.web['x-progress-deadline'] = '60s';
  const rig = await Rig.open(services);
  await rig.deploy({ migrate: 'bad:2', web: 'web:2' }, flags);
  await rig.world.pass(10_000);
  const { code, text } = await rig.run('service scale shop_web=2');
  expect([code, rig.listRunning('web')], text).toEqual([0, ['web:1', 'web:1']]);
});

test('scaling reports the pause of an update that begins during its wait, and waits for no deadline', async () => {
  const web = describeServer('web:1', { ...afterMigration, 'x-progress-deadline': '100s' });
  const rig = await Rig.open({ migrate: describeMigration(), web });
  rig.exits.long = [4_500, 0];
  await rig.deploy({ migrate: 'long:2', web: 'bad:2' }, '-d');
  await rig.world.pass(3_000);
  const { code, text } = await rig.run('service scale shop_web=3');
  expect([code, text]).toEqual([1, expect.stringContaining('service update paused')]);
  expect(text).not.toContain('no progress within');
});

test('a service with "replicas: 0" can be scaled up after its dependency was rolled back', async () => {
  const tool = describeServer('tool:1', { ...afterApi, deploy: { replicas: 0 } });
  const rig = await Rig.open({ api: describeServer('api:1', {}, { failure_action: 'rollback' }), tool });
  await rig.deploy({ api: 'bad:2' });
  const { code, text } = await rig.run('service scale shop_tool=1');
  expect([code, rig.listRunning('tool')], text).toEqual([0, ['tool:1']]);
});

test('a first deploy goes on once the dependency that does not start is scaled to 0', async () => {
  const rig = await Rig.open({ other: describeServer('other:1') });
  Object.assign(rig.services, { api: describeServer('absent:1'), web: describeServer('web:1', afterApi) });
  await rig.deploy();
  await rig.run('service scale shop_api=0');
  await rig.world.pass(10_000);
  expect(rig.listRunning('web')).toEqual(['web:1']);
});

test.each([
  [
    'scaled to 0 after its update was dropped',
    { migrate: 'bad:2', worker: 'worker:2' },
    'scale shop_worker=0',
    'scale shop_worker=1',
  ],
  ['stopped during its pause', { migrate: 'once:2', worker: 'bad:2' }, 'stop shop_worker', 'start shop_worker'],
])('the old release comes back in a worker that was %s', async (_, images, turnOff, turnOn) => {
  const rig = await Rig.open(describeMigratedStack());
  await rig.deploy({ ...images, web: 'web:2' });
  await rig.run(`service ${turnOff}`);
  await rig.world.pass(10_000);
  const { code, text } = await rig.run(`service ${turnOn}`);
  if (images.worker === 'bad:2') expect(text).toContain('"tscluster stack rollback shop"');
  else expect([code, rig.listServing('worker')]).toEqual([0, ['worker:1']]);
  await rig.run('stack rollback shop');
  expect(rig.listServing('worker')).toEqual(['worker:1']);
});
