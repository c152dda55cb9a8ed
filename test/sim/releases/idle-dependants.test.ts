/** The rollback of a failed migration that has a dependant which is stopped, scheduled or scaled to 0. */
import { describe, expect, test } from 'vitest';
import {
  afterMigration,
  describeMigratedStack,
  describeMigration,
  describeScheduledJob,
  recordCompletions,
} from './migrated-stack.ts';
import { describeServer, Rig } from './rig.ts';

/** Stops the worker, and deploys v2. */
async function openAtSecondRelease(migration?: object): Promise<Rig> {
  const rig = await Rig.open(describeMigratedStack(migration));
  await rig.run('service stop shop_worker');
  expect((await rig.deploy({ migrate: 'once:2', web: 'web:2', worker: 'worker:2' })).code).toBe(0);
  return rig;
}

const failingRelease = { migrate: 'bad:3', web: 'web:3', worker: 'worker:3' };

describe('a cancelled migration does not run again beside a stopped worker', () => {
  const migrations = { 'without a restart policy': {}, 'as a job': { deploy: { mode: 'replicated-job' } } };
  const cases = Object.keys(migrations).flatMap((kind) => [
    [kind, '--wait'],
    [kind, '--rollback-on-failure'],
  ]);

  test.each(cases)('%s, deployed with %s', async (kind, flags) => {
    const rig = await openAtSecondRelease(migrations[kind]);
    // The migration fails for a cause that passes, such as a lock.
    rig.refuse('once:3', 'migrate');
    expect((await rig.deploy({ ...failingRelease, migrate: 'once:3' }, flags)).code).toBe(1);
    if (flags === '--wait') expect((await rig.run('stack rollback shop')).code).toBe(0);
    const completions = recordCompletions(rig);
    await rig.world.pass(30_000);
    rig.refused.clear();
    await rig.world.pass(300_000);
    expect([completions, rig.listRunning('web')]).toEqual([[], ['web:2']]);
  });
});

describe('a stopped worker starts on the release that the others run', () => {
  async function expectStart(rig: Rig, images = ['web:2', 'worker:2']): Promise<void> {
    const { code, text } = await rig.run('service start shop_worker');
    expect([code, ...rig.listRunning('web'), ...rig.listRunning('worker')], text).toEqual([0, ...images]);
  }

  test.each([
    ['stack rollback shop', { restart: 'no' }],
    ['stack rollback shop', {}],
    ['service rollback shop_worker', { restart: 'no' }],
  ])('after "%s", with the migration %j', async (line, migration) => {
    const rig = await openAtSecondRelease(migration);
    await rig.deploy(failingRelease);
    await rig.run(line);
    await expectStart(rig);
  });

  test('after --rollback-on-failure', async () => {
    const rig = await openAtSecondRelease();
    await rig.deploy(failingRelease, '--rollback-on-failure');
    await expectStart(rig);
  });

  test('without any rollback', async () => {
    const rig = await openAtSecondRelease();
    await rig.deploy(failingRelease);
    await expectStart(rig);
  });

  test('if it shares its image with the web service', async () => {
    const rig = await Rig.open(describeMigratedStack());
    await rig.run('service stop shop_worker');
    await rig.deploy({ migrate: 'once:2', web: 'app:2', worker: 'app:2' });
    await rig.deploy({ migrate: 'bad:3', web: 'app:3', worker: 'app:3' });
    await rig.run('stack rollback shop');
    await expectStart(rig, ['app:2', 'app:2']);
  });
});

test('a stopped worker that got its code after the migration had failed starts its old code', async () => {
  const [web, worker] = ['web:1', 'worker:1'].map((image) => describeServer(image, afterMigration));
  const rig = await Rig.open({ migrate: describeMigration(), web, worker });
  await rig.run('service stop shop_worker');
  await rig.update('migrate', '--image bad:2');
  await rig.update('worker', '-d --image worker:2');
  await rig.update('web', '-d --image web:2');
  await rig.run('service rollback shop_web');
  const { started, text } = await rig.run('service start shop_worker');
  expect(
    started.filter((image) => image.startsWith('worker')),
    text,
  ).toEqual(['worker:1']);
});

describe('after --rollback-on-failure', () => {
  /** Deploys v2, and has v3 rolled back, whose migration would succeed from then on. Returns what completes later. */
  async function takeBack(idle: { image: string }): Promise<[Rig, readonly string[]]> {
    const web = describeServer('web:1', afterMigration);
    const rig = await Rig.open({ migrate: describeMigration(), web, idle: { ...idle, ...afterMigration } });
    const [name] = idle.image.split(':');
    expect((await rig.deploy({ migrate: 'once:2', web: 'web:2', idle: `${name}:102` })).code).toBe(0);
    rig.refuse('once:3', 'migrate');
    await rig.deploy({ migrate: 'once:3', web: 'web:3', idle: `${name}:103` }, '--rollback-on-failure');
    rig.refused.clear();
    const completions = recordCompletions(rig);
    await rig.world.pass(200_000);
    return [rig, completions];
  }

  test('a job that is not due yet does not keep the migration running', async () => {
    const [, completions] = await takeBack(describeScheduledJob({ 'x-schedule': '0 3 1 1 *' }));
    expect(completions).toEqual([]);
  });

  test('a scheduled job that had never run keeps its schedule, and the migration does not run', async () => {
    const [, completions] = await takeBack(describeScheduledJob());
    expect([...new Set(completions)]).toEqual(['once:102']);
  });

  test('a service with 0 replicas can be scaled up, and the migration does not run', async () => {
    const [rig, completions] = await takeBack(describeServer('tool:1', { deploy: { replicas: 0 } }));
    const { code, text } = await rig.run('service scale shop_idle=1');
    expect([code, completions, rig.listRunning('idle')], text).toEqual([0, [], ['tool:102']]);
  });
});
