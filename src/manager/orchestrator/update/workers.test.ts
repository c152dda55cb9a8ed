/** Updates of workers, which stop slowly or end on purpose. */
import { describe, expect, test } from 'vitest';
import { Pace } from '../../../lib/pace.ts';
import { TaskState } from '../../../model/task-state.ts';
import { keepsCrashing } from '../../../tasks/restarts.ts';
import { settleStamps } from '../../store/future-timestamps.ts';
import { obedient, type World, worldOf } from '../testing/world.ts';

const [ms, minute] = [1e6, 60_000];
const stateOf = (world: World) => world.get('w').updateStatus.state;
const listImages = (world: World) =>
  world
    .running('w')
    .map(({ spec }) => spec.ContainerSpec.Image)
    .sort();
const findNew = (world: World) => world.running('w').find(({ specVersion }) => specVersion === 2);
const release = (Image: string, more = {}) => ({
  TaskTemplate: { ContainerSpec: { Image, StopGracePeriod: 30 * minute * ms }, ...more },
});

async function withWorkers(spec = {}): Promise<World> {
  const world = await worldOf(1);
  await world.spec('w', { ...release('old'), Mode: { Replicated: { Replicas: 2 } }, ...spec });
  return world;
}

describe('while an old task finishes its job', () => {
  async function withJobs(spec = {}): Promise<World> {
    const world = await withWorkers(spec);
    world.agent = (task) => {
      if (task.status.state === TaskState.running) return undefined;
      return Math.min(
        obedient(task),
        task.spec.ContainerSpec.Image === 'hung' ? TaskState.starting : TaskState.shutdown,
      );
    };
    return world;
  }

  async function finishJobs(world: World): Promise<void> {
    await world.advance(25 * minute);
    await world.stop();
    for (const { id, stopAskedAt } of world.tasks('w')) if (stopAskedAt) await world.report(id, TaskState.shutdown);
    await world.start();
  }

  test.each(['stop-first', 'start-first'])('a %s update on a full node waits, under any leader', async (Order) => {
    const third = { Resources: { Reservations: { NanoCPUs: 1.3e9 } } };
    const world = await withJobs({ ...release('old', third), UpdateConfig: { Parallelism: 1, Order } });
    await world.spec('w', release('new', third));
    await finishJobs(world);
    await finishJobs(world);
    await world.advance(minute);
    expect([stateOf(world), listImages(world)]).toEqual(['completed', ['new', 'new']]);
  });

  test.each([
    ['has ended', finishJobs],
    ['has overrun its time', (world: World) => world.advance(31 * minute)],
  ])('the deadline begins when it %s', async (_, wait) => {
    const world = await withJobs();
    await world.spec('w', release('hung'));
    await wait(world);
    await world.advance(9 * minute);
    expect(stateOf(world)).toBe('updating');
    await world.advance(2 * minute);
    expect(stateOf(world)).toBe('paused');
  });

  test('a new leader gives it the whole time again, and the deadline does not count that', async () => {
    const world = await withJobs();
    await world.spec('w', release('new'));
    await world.advance(25 * minute);
    await world.stop();
    await world.start();
    await world.advance(31 * minute);
    expect([stateOf(world), findNew(world)]).toEqual(['updating', undefined]);
    await world.advance(minute);
    expect(findNew(world)).toBeDefined();
  });

  test('a release that fits no node anyway fails at its deadline', async () => {
    const world = await withJobs();
    await world.spec('w', release('new'));
    await world.spec('w', release('huge', { Resources: { Reservations: { NanoCPUs: 9e9 } } }));
    await world.advance(10 * minute);
    expect(stateOf(world)).toBe('paused');
  });

  test('a drain stops no second task', async () => {
    const world = await withJobs({ Labels: { 'tscluster.exclusive': 'true' } });
    await world.node('n2');
    await world.node('n1', { Availability: 'drain' });
    await world.advance(25 * minute);
    expect(world.running('w')).toHaveLength(1);
  });
});

describe('a new task that ends', () => {
  async function inUpdate(spec = {}, RestartPolicy = { Delay: 0 }): Promise<World> {
    const world = await withWorkers({ UpdateConfig: { Parallelism: 1, Delay: minute * ms }, ...spec });
    await world.spec('w', release('new', { RestartPolicy }));
    return world;
  }

  async function endAfter10s(world: World, state: TaskState, status = {}): Promise<void> {
    await world.advance(10_000);
    await world.report(findNew(world).id, state, status);
    await world.settle();
  }

  test.each([
    [{ Delay: 0 }, 5],
    [{ Delay: 24 * 60 * minute * ms }, 1],
    [{ Condition: 'on-failure' }, 1],
  ])('with 0 has worked under the policy %j, and the delay counts from its start', async (policy, ends) => {
    const world = await inUpdate({}, policy);
    await world.cluster(1);
    for (let count = 0; count < ends; count++) await endAfter10s(world, TaskState.complete);
    await world.stop();
    await world.start();
    await world.advance(minute - ends * 10_000 - 1);
    expect(listImages(world)).toContain('old');
    await world.advance(5_001);
    expect(stateOf(world)).toBe('completed');
  });

  test.each([
    { EndpointSpec: { Ports: [{ TargetPort: 80, PublishedPort: 80 }] } },
    { Labels: { 'tscluster.routes': 'a.test:80,tls=off' } },
  ])('with 0 three times has failed with %j', async (spec) => {
    const world = await inUpdate(spec);
    for (let count = 0; count < 3; count++) await endAfter10s(world, TaskState.complete);
    expect(world.get('w').updateStatus.message).toMatch(/paused.*it ended 3 times/);
  });

  test('with 0 under a clock that was a day ahead holds the update only for its delay', async () => {
    const world = await inUpdate();
    await endAfter10s(world, TaskState.complete, { ranMs: 10_000 });
    await world.stop();
    world.clock.time -= 24 * 60 * minute;
    await settleStamps(world.store, world.clock.time, new Pace(world.clock));
    await world.start();
    await world.advance(2 * minute);
    expect(stateOf(world)).toBe('completed');
  });

  test('with one crash after many renewals is in no crash loop', async () => {
    const world = await inUpdate();
    for (let count = 0; count < 3; count++) await endAfter10s(world, TaskState.complete);
    await endAfter10s(world, TaskState.failed);
    expect([stateOf(world), keepsCrashing(findNew(world), world.clock.time)]).toEqual(['updating', false]);
  });

  test.each([
    ['failed', { ranMs: 10 }, 'paused'],
    ['complete', { ranMs: 10 }, 'paused'],
    ['failed', {}, 'completed'],
    ['running', { ranMs: 10, unhealthy: true }, 'paused'],
    ['running', { ranMs: 9_000, unhealthy: true }, 'updating'],
    ['running', { ranMs: 10, exited: true }, 'updating'],
  ])('and is reported as %s with %j leaves the update %s', async (state, status, result) => {
    const world = await inUpdate();
    await endAfter10s(world, TaskState[state], status);
    await world.advance((status.unhealthy ? 25 : 5) * minute);
    expect([stateOf(world), listImages(world).includes('old')]).toEqual([result, result !== 'completed']);
  });
});
