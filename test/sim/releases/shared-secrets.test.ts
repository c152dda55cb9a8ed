/** What a rollback does with a secret that several services share, and what writing its present content does. */
import { describe, expect, test } from 'vitest';
import { describeScheduledJob } from './migrated-stack.ts';
import { describeServer, describeShop, healthy, Rig } from './rig.ts';

const updatePassword = 'secret update shop_pw -';
const usesPassword = { secrets: ['pw'] };

function openWebAndWorker(update: object = {}): Promise<Rig> {
  const [web, worker] = ['web:1', 'worker:1'].map((image) => describeServer(image, usesPassword, update));
  return Rig.open({ web, worker });
}

function openReplicas(replicas: number): Promise<Rig> {
  const web = describeServer('web:1', usesPassword);
  return Rig.open({ web: { ...web, deploy: { ...web.deploy, replicas } } });
}

describe('a rollback of code keeps the password with which the service has served', () => {
  test.each(['rollback', 'pause'])('although another service crashes with it (failure action %s)', async (action) => {
    const rig = await openWebAndWorker({ failure_action: action });
    await rig.deploy({ web: 'web:2' });
    rig.refuse('second', 'worker');
    await rig.run(updatePassword, 'second');
    await rig.world.pass(60_000);
    expect(rig.listServing('web')).toEqual(['web:2 second']);
    // The old password is revoked.
    rig.refuse('first', 'web', 'worker');
    const { code, text } = await rig.run('stack rollback shop');
    expect([code, rig.listServing('web')], text).toEqual([0, ['web:1 second']]);
  });

  test('although another service has crashed once by chance, and was rolled back', async () => {
    const rig = await openWebAndWorker({ failure_action: 'rollback' });
    await rig.deploy({ web: 'web:2' });
    rig.refuse('second', 'worker');
    await rig.run(updatePassword, 'second');
    rig.refused.clear();
    await rig.world.pass(60_000);
    await rig.run('stack rollback shop');
    expect(rig.listServing('web')).toEqual(['web:1 second']);
  });
});

describe('a rotation that has crashed only the worker', () => {
  const tool = () => describeServer('tool:1', { ...usesPassword, deploy: { replicas: 0 } });
  const listPasswords = (rig: Rig) =>
    ['worker', 'tool'].map((key) => rig.readParts(rig.getService(key).spec.TaskTemplate).join(' '));

  /** `witness` serves with the new password. */
  async function open(witness: string): Promise<Rig> {
    const [other, worker] = [witness, 'worker:1'].map((image) => describeServer(image, usesPassword));
    const rig = await Rig.open({ other, worker, tool: tool() });
    rig.refuse('second', 'worker');
    return rig;
  }

  test.each([
    ['web:1', '--rollback-on-failure', 'second'],
    ['web:1', 'stack rollback shop', 'second'],
    ['postgres:17', 'stack rollback shop', 'first'],
  ])('before the deploy, beside %s: "%s" leaves the password %s', async (witness, how, password) => {
    const rig = await open(witness);
    await rig.run(updatePassword, 'second');
    rig.writeFile('pw', 'second');
    await rig.deploy({ worker: 'bad:2', tool: 'tool:2' }, how.startsWith('--') ? how : '--wait');
    if (!how.startsWith('--')) await rig.run(how);
    expect(listPasswords(rig)).toEqual([`worker:1 ${password}`, `tool:1 ${password}`]);
  });

  test('before the update stays in the rollback of that service', async () => {
    const rig = await open('web:1');
    await rig.run(updatePassword, 'second');
    await rig.update('worker', '--image bad:2');
    await rig.run('service rollback shop_worker');
    expect(listPasswords(rig)[0]).toBe('worker:1 second');
  });

  test.each(['after', 'with'])('goes from the worker if it came %s the deploy', async (when) => {
    const rig = await open('web:1');
    if (when === 'with') rig.writeFile('pw', 'second');
    await rig.deploy({ other: 'web:2', worker: 'worker:2', tool: 'tool:2' });
    if (when === 'after') await rig.run(updatePassword, 'second');
    expect((await rig.run('stack rollback shop')).code).toBe(0);
    expect(listPasswords(rig)).toEqual(['worker:1 first', `tool:1 ${when === 'after' ? 'second' : 'first'}`]);
    expect(rig.listServing('other')).toEqual(['web:1 second']);
  });
});

describe('a rollback of code takes a mistyped password', () => {
  test('from a worker that got it while it was scaled to 0', async () => {
    const rig = await openWebAndWorker();
    await rig.deploy({ web: 'web:2', worker: 'worker:2' });
    await rig.run('service scale shop_worker=0');
    rig.refuse('typo', 'web', 'worker');
    await rig.run(updatePassword, 'typo');
    await rig.run('service scale shop_worker=1');
    const { code, text } = await rig.run('stack rollback shop');
    expect([code, rig.listServing('worker')], text).toEqual([0, ['worker:1 first']]);
  });

  test('from a scheduled job that has failed with it', async () => {
    const rig = await Rig.open({
      web: describeServer('web:1', usesPassword),
      cron: describeScheduledJob(usesPassword),
    });
    await rig.deploy({ web: 'web:2', cron: 'once:102' });
    rig.refuse('typo', 'web', 'cron');
    await rig.run(updatePassword, 'typo');
    await rig.world.pass(130_000);
    await rig.run('stack rollback shop');
    expect(rig.readParts(rig.getService('cron').spec.TaskTemplate)).toEqual(['once:101', 'first']);
  });
});

describe('writing the present content of a secret', () => {
  test.each([false, true])('does not resume a paused release (restarted since: %s)', async (isRestarted) => {
    const rig = await openReplicas(3);
    rig.refuse('web:2', 'web');
    expect((await rig.deploy({ web: 'web:2' })).code).toBe(1);
    if (isRestarted) await rig.run('service restart shop_web');
    rig.refused.clear();
    await rig.world.pass(60_000);
    const { code, text } = await rig.run(updatePassword, 'first');
    expect([code, text]).toEqual([0, expect.stringContaining('WARNING: shop_web has this content already')]);
    await rig.settle(3_000);
    expect(rig.listRunning('web'), text).toEqual(['web:1', 'web:1', 'web:2']);
    expect((await rig.run(/To resume it, run "tscluster (.*)"/.exec(text)[1])).code).toBe(0);
    expect(rig.listRunning('web')).toEqual(['web:2', 'web:2', 'web:2']);
  });

  test('does not release the code that a dependant has waited with', async () => {
    const rig = await Rig.open({
      api: describeServer('api:1', usesPassword, { order: 'start-first' }),
      web: describeServer('web:1', { depends_on: { api: healthy } }, { order: 'start-first' }),
    });
    rig.refuse('api:2', 'api');
    expect((await rig.deploy({ api: 'api:2', web: 'web:2' })).code).toBe(1);
    rig.refused.clear();
    await rig.world.pass(60_000);
    const { text } = await rig.run(updatePassword, 'first');
    await rig.settle(5_000);
    expect(rig.listRunning(), text).toEqual(['api:1', 'web:1']);
  });

  test('warns and exits with 0 while a release still fails', async () => {
    const rig = await Rig.open(describeShop({ failure_action: 'pause' }));
    expect((await rig.deploy({ migrate: 'once:2', api: 'bad:2' })).code).toBe(1);
    const { code, text } = await rig.run(updatePassword, 'first');
    expect(text).toContain('WARNING: shop_api has this content already, and its update stays paused');
    expect(code).toBe(0);
  });

  test('starts nothing after a failed migration', async () => {
    const rig = await Rig.open(describeShop({ failure_action: 'pause' }));
    expect((await rig.deploy({ migrate: 'bad:2', api: 'api:2' })).code).toBe(1);
    expect(await rig.run(updatePassword, 'first')).toMatchObject({ code: 0, started: [] });
  });

  test('exits with 1 if the paused release has brought that content, which the old tasks lack', async () => {
    const rig = await openReplicas(3);
    rig.writeFile('pw', 'second');
    expect((await rig.deploy({ web: 'bad:2' })).code).toBe(1);
    const { code, text } = await rig.run(updatePassword, 'second');
    expect([code, rig.listServing('web')], text).toEqual([1, ['web:1 first', 'web:1 first']]);
  });

  test('retries a paused deploy that has brought only that content', async () => {
    const rig = await openReplicas(2);
    rig.refuse('second', 'web');
    rig.writeFile('pw', 'second');
    await rig.deploy();
    rig.refused.clear();
    const { code, text } = await rig.run(updatePassword, 'second');
    expect([code, rig.listServing('web')], text).toEqual([0, ['web:1 second', 'web:1 second']]);
  });
});
