/** The rollback of a failed migration, after a worker that does not require it has started its new code. */
import { expect, test } from 'vitest';
import { describeMigration, recordCompletions } from './migrated-stack.ts';
import { completed, describeServer, Rig } from './rig.ts';

/** Deploys v2, whose migration fails for a cause that passes after the rollback. */
async function openRolledBack(rollback: string, workerImage: string): Promise<Rig> {
  const rig = await Rig.open({
    migrate: describeMigration({ deploy: { mode: 'replicated-job' } }),
    web: describeServer('app:1', { depends_on: { migrate: completed } }),
    worker: describeServer(`${workerImage}:1`, { depends_on: { migrate: { ...completed, required: false } } }),
  });
  rig.refuse('once:2', 'migrate');
  expect((await rig.deploy({ migrate: 'once:2', web: 'app:2', worker: `${workerImage}:2` })).code).toBe(1);
  await rig.world.pass(30_000);
  expect([rig.listRunning('web'), rig.listRunning('worker')]).toEqual([['app:1'], [`${workerImage}:2`]]);
  expect((await rig.run(rollback)).code).toBe(0);
  await rig.world.pass(30_000);
  rig.refused.clear();
  return rig;
}

test('a later change of the worker does not run the migration', async () => {
  const rig = await openRolledBack('stack rollback shop', 'worker');
  const completions = recordCompletions(rig);
  expect((await rig.run('service update --env-add LEVEL=debug shop_worker')).code).toBe(0);
  await rig.world.pass(300_000);
  expect([completions, rig.listRunning('worker')]).toEqual([[], ['worker:1']]);
});

test.each(['stack rollback shop', 'service rollback shop_web'])(
  'after "%s", the same release runs its migration before web, which shares the image of the worker',
  async (rollback) => {
    const rig = await openRolledBack(rollback, 'app');
    const completions = recordCompletions(rig);
    expect((await rig.deploy({ migrate: 'once:2', web: 'app:2', worker: 'app:2' })).code).toBe(0);
    expect([completions, rig.listRunning('web')]).toEqual([['once:2'], ['app:2']]);
  },
);
