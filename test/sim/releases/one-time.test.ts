/** Services that run once: when an exit with 0 is their success, and what their run waits for. */
import { expect, test } from 'vitest';
import { describeMigratedStack, recordCompletions } from './migrated-stack.ts';
import { describeServer, healthy, Rig } from './rig.ts';

test.each([
  ['awaited with service_started', 'no', { db: healthy, setup: { condition: 'service_started' } }],
  ['named in a list of dependencies', 'no', ['db', 'setup']],
  ['that nothing awaits', 'no', { db: healthy }],
  ['that is restarted on failure', 'on-failure', { db: healthy }],
])('the update of a one-time service %s succeeds if the service exits with 0', async (_, restart, depends_on) => {
  const rig = await Rig.open({
    db: describeServer('pg:1'),
    setup: { image: 'once:1', restart, depends_on: { db: healthy } },
    web: describeServer('web:1', { depends_on }),
  });
  const { code, text } = await rig.deploy({ setup: 'once:2', web: 'web:2' });
  expect([code, rig.listRunning('web')], text).toEqual([0, ['web:2']]);
});

test('the fix of a one-time service that was crashing fails its deploy, and succeeds as a new job', async () => {
  const rig = await Rig.open({ setup: { image: 'once:1', restart: 'on-failure' } });
  await rig.deploy({ setup: 'bad:2' });
  await rig.world.pass(120_000);
  const { code, text } = await rig.deploy({ setup: 'once:3' });
  expect([code, text]).toEqual([1, expect.stringMatching(/"tscluster service rm shop_setup".* mode replicated-job/)]);
  await rig.run('service rm shop_setup');
  rig.services.setup.deploy = { mode: 'replicated-job' };
  expect((await rig.deploy()).code).toBe(0);
});

test('a server that is never restarted is rolled back if its release exits with 0', async () => {
  const api = describeServer('api:1', { restart: 'no' }, { failure_action: 'rollback' });
  const rig = await Rig.open({ api, web: describeServer('web:1', { depends_on: { api: healthy } }) });
  const { code, text } = await rig.deploy({ api: 'once:2' });
  expect([code, rig.listRunning('api')], text).toEqual([1, ['api:1']]);
});

/** Kills the container of the database, which restarts after `delay`. */
async function openWithRestartingDatabase(delay: string): Promise<Rig> {
  const services = describeMigratedStack();
  services.db.deploy.restart_policy = { delay };
  const rig = await Rig.open(services);
  for (const { executor, programs } of rig.world.agents)
    for (const id of executor.running())
      if (programs.starts.get(id).task.serviceName === 'shop_db') executor.exit(id, 137);
  await rig.world.pass(500);
  return rig;
}

test('a migration waits for a database that is just restarting', async () => {
  const rig = await openWithRestartingDatabase('8s');
  const databasesAtStart: string[][] = [];
  rig.observer = {
    noteStart: (key) => void (key === 'migrate' && databasesAtStart.push(rig.listRunning('db'))),
    noteCompletion: () => {},
  };
  const { code, text } = await rig.deploy({ migrate: 'once:2', web: 'web:2', worker: 'worker:2' });
  expect([code, databasesAtStart], text).toEqual([0, [['pg:1']]]);
});

test('a deploy that fails at the first attempt of a migration ships nothing when a later attempt passes', async () => {
  const rig = await Rig.open(describeMigratedStack({ restart: 'on-failure' }));
  rig.refuse('once:2', 'migrate');
  const { code, text } = await rig.deploy({ migrate: 'once:2', web: 'web:2' });
  expect([code, text]).toEqual([1, expect.not.stringContaining('shop_web still starts')]);
  rig.refused.clear();
  const completions = recordCompletions(rig);
  await rig.world.pass(30_000);
  expect([completions, rig.listRunning('web')]).toEqual([['once:2'], ['web:1']]);
  expect([(await rig.deploy()).code, rig.listRunning('web')]).toEqual([0, ['web:2']]);
});

test.each([false, true])(
  'nor does a deploy whose migration waits too long for its database (rolled back: %s)',
  async (isRolledBack) => {
    const rig = await openWithRestartingDatabase('40s');
    const { code, text } = await rig.deploy({ migrate: 'once:2', web: 'web:2' });
    expect([code, text]).toEqual([1, expect.not.stringContaining('shop_web still starts')]);
    if (isRolledBack) await rig.run('stack rollback shop');
    const completions = recordCompletions(rig);
    await rig.world.pass(100_000);
    expect([completions, rig.listRunning('web')], text).toEqual([isRolledBack ? [] : ['once:2'], ['web:1']]);
  },
);
