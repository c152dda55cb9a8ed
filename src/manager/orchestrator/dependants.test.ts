import { describe, expect, test } from 'vitest';
import { started, stopped } from '../../model/services/stopped.ts';
import type { ServiceSpec, TaskSpec } from '../../model/spec.ts';
import { TaskState } from '../../model/task-state.ts';
import { isLive } from '../../tasks/task.ts';
import { nginx, obedient, rests, type World, worldOf } from './testing/world.ts';

const after = (text: string) => ({ Labels: { 'tscluster.depends-on': text } });
const on = (host: string, more: Partial<TaskSpec> = {}) => ({
  TaskTemplate: nginx({ Placement: { Constraints: [`node.hostname==${host}`] }, ...more }),
});
const limited = { RestartPolicy: { Condition: 'on-failure', MaxAttempts: 3 } } as const;
const isGivenUp = (world: World) => !world.tasks('web').some(isLive);

async function deploy(web: Partial<ServiceSpec>, db: Partial<ServiceSpec> = {}): Promise<World> {
  const world = await worldOf(2);
  await world.spec('db', { ...on('n1'), ...db });
  await world.spec('web', { ...after('db=service_healthy'), ...web });
  await world.advance(60_000);
  return world;
}

/** Lets each task of `web` fail as it starts, and returns how many did. */
async function failFor(world: World, ms: number): Promise<number> {
  let count = 0;
  world.agent = (task) => {
    if (task.serviceId !== 'web' || obedient(task) !== TaskState.running) return obedient(task);
    count += 1;
    return TaskState.failed;
  };
  await world.advance(ms);
  world.agent = obedient;
  return count;
}

async function setStopped(world: World, isDown: boolean): Promise<void> {
  await world.store.transact((tx) => {
    const db = tx.get('service', 'db');
    if (db !== undefined) tx.update('service', isDown ? stopped(db) : started(db, tx.now));
  });
  await world.settle();
}

type Outage = readonly [string, (world: World, isDown: boolean) => Promise<void>];
const outages: readonly Outage[] = [
  ['on a node that is down', (world, isDown) => world.node('n1', { state: isDown ? 'down' : 'ready' })],
  ['on a node that is unheard of', (world, isDown) => world.node('n1', { state: isDown ? 'unknown' : 'ready' })],
  ['stopped', setStopped],
];
const scale = (world: World, isDown: boolean) => world.service('db', isDown ? 0 : 1);

describe('a dependant', () => {
  test.each(outages)('uses up no attempt while its dependency is %s', async (_, set) => {
    const world = await deploy(on('n2', limited));
    await set(world, true);
    expect(await failFor(world, 180_000)).toBe(8);
    await set(world, false);
    await world.advance(5_000);
    expect(world.running('web')).toHaveLength(1);
    expect(await failFor(world, 15_000)).toBe(4);
    expect(isGivenUp(world)).toBe(true);
  });

  test.each<Outage>([...outages, ['scaled to 0', scale]])(
    'ends its back-off under a new leader, after it was %s',
    async (_, set) => {
      const world = await deploy(on('n2'));
      await set(world, true);
      await failFor(world, 180_000);
      await world.stop();
      await set(world, false);
      await world.start();
      expect(world.running('web')).toHaveLength(1);
      await rests(world, 600_000);
    },
  );

  test('comes back with one dependency while another stays away', async () => {
    const world = await deploy({ ...on('n2'), ...after('db=service_healthy,mail=service_started') });
    await world.service('mail', 0);
    await setStopped(world, true);
    await failFor(world, 180_000);
    await setStopped(world, false);
    expect(world.running('web')).toHaveLength(1);
  });

  test('uses up no attempt if it turns unhealthy in the outage, and ends after it', async () => {
    const world = await deploy(on('n2', limited));
    const id = world.running('web')[0]?.id ?? '';
    await setStopped(world, true);
    await world.report(id, TaskState.running, { unhealthy: true });
    await setStopped(world, false);
    await world.report(id, TaskState.failed, { unhealthy: true });
    expect(await failFor(world, 60_000)).toBe(4);
  });

  test('keeps the delay of its own policy', async () => {
    const world = await deploy(on('n2', { RestartPolicy: { Delay: 60e9 } }));
    await setStopped(world, true);
    await failFor(world, 180_000);
    await setStopped(world, false);
    await world.advance(59_000);
    expect(world.running('web')).toEqual([]);
    await world.advance(1_000);
    expect(world.running('web')).toHaveLength(1);
  });

  test('keeps backing off while its dependency serves', async () => {
    expect(await failFor(await deploy(on('n2')), 180_000)).toBe(8);
  });

  test('keeps its room through the outage', async () => {
    const large = nginx({ Resources: { Reservations: { NanoCPUs: 4e9 } } });
    const world = await deploy({ TaskTemplate: large });
    await world.service('worker', 2, large);
    await setStopped(world, true);
    await failFor(world, 180_000);
    await setStopped(world, false);
    expect(world.running('web')).toHaveLength(1);
  });

  test('stays given up when its dependency goes and returns', async () => {
    const world = await deploy(on('n2', limited));
    await failFor(world, 60_000);
    for (const isDown of [true, false]) await setStopped(world, isDown);
    await rests(world, 60_000);
    expect(isGivenUp(world)).toBe(true);
  });

  test.each<[string, Partial<ServiceSpec>, number]>([
    ['a job', { ...on('n2', limited), Mode: { ReplicatedJob: {} } }, 4],
    ['never restarted', on('n2', { RestartPolicy: { Condition: 'none' } }), 1],
  ])('is given up all the same if it is %s', async (_, web, starts) => {
    const world = await deploy(web);
    await setStopped(world, true);
    expect(await failFor(world, 180_000)).toBe(starts);
  });

  test('is given up all the same if it is a migration', async () => {
    const world = await deploy(on('n2', limited));
    await world.spec('app', after('web=service_completed_successfully'));
    await setStopped(world, true);
    expect(await failFor(world, 180_000)).toBe(4);
  });

  test('is given up if its dependency has done its work, or is to have no task', async () => {
    const done = await deploy(on('n2', limited), on('n1', limited));
    await done.report(done.running('db')[0]?.id ?? '', TaskState.complete);
    expect(await failFor(done, 180_000)).toBe(4);
    const unwanted = await deploy(on('n2', limited));
    await scale(unwanted, true);
    expect(await failFor(unwanted, 180_000)).toBe(4);
  });
});
