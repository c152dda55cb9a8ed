import { expect, test } from 'vitest';
import type { Task } from '../../../model/objects.ts';
import { TaskState } from '../../../model/task-state.ts';
import { obedient, rests, type World, worldOf } from '../testing/world.ts';
import { supersedes } from './fallback.ts';

const imageOf = (task: Task) => task.spec.ContainerSpec.Image;
const release = (Image: string, Source = 'data') => ({
  TaskTemplate: { ContainerSpec: { Image, Mounts: [{ Type: 'volume', Source, Target: '/data' }] } },
});

/** It keeps hardly any history. `unhealthy` starts and never runs, and `missing` stays in its pull. */
async function withDb(more = {}): Promise<World> {
  const world = await worldOf(1);
  await world.cluster(1);
  world.agent = (task) => {
    if (task.desired === TaskState.complete) return TaskState.complete;
    if (imageOf(task) === 'unhealthy' && task.desired === TaskState.running) return TaskState.starting;
    return imageOf(task) === 'missing' ? undefined : obedient(task);
  };
  await world.spec('db', { ...release('old'), ...more });
  await world.advance(20_000);
  return world;
}

/** The old task crashes, and then the pull fails. Returns what runs in the end. */
async function failPull(world: World): Promise<readonly string[]> {
  for (const { id } of world.running('db').filter((task) => imageOf(task) === 'old'))
    await world.report(id, TaskState.failed);
  await world.settle();
  world.agent = (task) => (imageOf(task) === 'missing' ? TaskState.rejected : obedient(task));
  await world.advance(60_000);
  expect(world.get('db').updateStatus.state).toBe('paused');
  return world.running('db').map(imageOf).sort();
}

test.each(['any', 'none'])('a slot goes on with its old release, if the new one restarts on %s', async (Condition) => {
  const world = await withDb();
  await world.spec('db', { TaskTemplate: { ...release('missing').TaskTemplate, RestartPolicy: { Condition } } });
  expect(await failPull(world)).toEqual(['old']);
  await rests(world, 600_000);
});

test('it does so after the first rejection', async () => {
  const world = await withDb();
  await world.cluster(5);
  await world.spec('db', release('missing'));
  await failPull(world);
  expect(world.tasks('db').map(imageOf)).toEqual(['old', 'missing', 'old']);
});

test('it does not after a release in between has started, whose task is deleted', async () => {
  const world = await withDb();
  await world.cluster(5);
  await world.spec('db', release('unhealthy'));
  const started = world.tasks('db').at(-1);
  const container = { containerId: 'c', pid: 1, exitCode: 0 };
  await world.store.transact((tx) => tx.update('task', { ...started, status: { ...started.status, container } }));
  await world.spec('db', release('missing'));
  expect(world.tasks('db').map(imageOf)).toEqual(['old', 'missing']);
  expect(await failPull(world)).toEqual([]);
});

test('it does not after a recovery of the cluster, which may have forgotten a later release', async () => {
  const world = await withDb();
  await world.spec('db', release('missing'));
  await world.store.transact((tx) => tx.update('cluster', { ...tx.cluster(), recoveredAt: tx.now }));
  expect(await failPull(world)).toEqual([]);
});

test('after a migration, only a rollback brings the old release back', async () => {
  const world = await withDb();
  await world.spec('migrate', { Mode: { ReplicatedJob: {} } });
  await world.spec('db', {
    ...release('missing'),
    Labels: { 'tscluster.depends-on': 'migrate=service_completed_successfully' },
  });
  await world.advance(40_000);
  expect(await failPull(world)).toEqual([]);
  await world.rollback('db');
  expect(world.running('db').map(imageOf)).toEqual(['old']);
});

test.each([
  ['data', []],
  ['other', ['old']],
])('after new code of another service has had the volume %s, it runs %j', async (volume, images) => {
  const world = await withDb();
  await world.spec('worker', release('new', volume));
  await world.spec('db', release('missing'));
  expect(await failPull(world)).toEqual(images);
});

test.each([
  ['data', []],
  ['data-{{.Task.Slot}}', ['old']],
])('after another slot has run the new code on %s, it runs %j', async (volume, images) => {
  const world = await withDb({ ...release('old', volume), Mode: { Replicated: { Replicas: 2 } } });
  world.agent = (task) => (imageOf(task) === 'missing' && task.slot === 2 ? undefined : obedient(task));
  await world.spec('db', release('missing', volume));
  expect(await failPull(world)).toEqual(images);
});

test.each([
  ['/srv/uploads', true],
  ['/etc/localtime', false],
  ['/var/log/web', false],
])('later code in another slot that binds %s supersedes the old: %s', (Source, expected) => {
  const [old, later] = [1, 2].map((slot) => ({
    slot,
    specVersion: slot,
    nodeId: 'n1',
    desired: TaskState.running,
    runningSince: 1,
    status: { state: TaskState.running },
    spec: { ContainerSpec: { Image: `web:${slot}`, Mounts: [{ Type: 'bind', Source, Target: '/d' }] } },
  }));
  expect(supersedes(later, old)).toBe(expected);
});
