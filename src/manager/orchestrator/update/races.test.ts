import { expect, test } from 'vitest';
import { TaskState } from '../../../model/task-state.ts';
import { isWanted } from '../../../tasks/task.ts';
import { nginx, obedient, stays, worldOf } from '../testing/world.ts';

test.each(['before', 'after'])('a slot that is scaled away goes, if its update is committed just %s', async (order) => {
  const world = await worldOf(2);
  const { store } = world;
  await world.spec('web', { Mode: { Replicated: { Replicas: 2 } }, UpdateConfig: { Parallelism: 1, Delay: 10e9 } });
  await world.service('web', 2, nginx({}, 'nginx:2'));

  // Each loop decides without the entry of the other.
  const isFirst = {
    before: ({ action, object }) => action === 'create' && object.slot === 2,
    after: ({ object }) => object?.desired === TaskState.remove,
  }[order];
  const held = [];
  store.setProposer({
    async propose(changes, now) {
      const entry = store.encode(changes, now);
      if (held.length < 2 && changes.some(({ object }) => object?.slot === 2))
        await new Promise((release) => (changes.some(isFirst) ? held.unshift(release) : held.push(release)));
      const version = store.view.version + 1;
      return { version, applied: store.apply(version, entry) };
    },
  });
  world.agent = () => undefined;
  await world.advance(10_000);
  await world.service('web', 1, nginx({}, 'nginx:2'));
  expect(held).toHaveLength(2);
  for (const release of held) {
    release();
    await world.settle();
  }

  world.agent = obedient;
  await world.advance(60_000);
  expect(world.tasks('web').filter(isWanted)).toMatchObject([{ slot: 1, specVersion: 2 }]);
  await stays(world);
});

test.each([
  ['volume', { Mounts: [{ Type: 'volume', Source: 'data', Target: '/data' }] }, {}],
  ['limit per node', {}, { Placement: { MaxReplicas: 1 } }],
])('two deploys during an outage complete when the old task returns with its %s', async (_, container, rest) => {
  const world = await worldOf(1);
  const deploy = (Image) =>
    world.spec('web', {
      TaskTemplate: { ContainerSpec: { Image, ...container }, ...rest },
      UpdateConfig: { Parallelism: 1, Order: 'start-first' },
    });
  await deploy('web:1');
  await world.node('n1', { state: 'down' });
  await world.advance(60_000);
  await deploy('web:2');
  await deploy('web:3');
  await world.node('n1', { state: 'ready' });
  await world.advance(60_000);
  expect(world.running('web').map(({ spec }) => spec.ContainerSpec.Image)).toEqual(['web:3']);
  expect(world.get('web').updateStatus.state).toBe('completed');
  await stays(world);
});

test('the old task stays if the crash of the new one is on its way into the log', async () => {
  const world = await worldOf(1);
  const { store } = world;
  await world.spec('web', { UpdateConfig: { Order: 'start-first', Monitor: 3e9 } });
  await world.service('web', 1, nginx({}, 'nginx:2'));
  const [old, fresh] = world.running('web');
  await world.advance(2_900);

  // The monitor period ends before the report is committed.
  let release;
  const disk = new Promise((resolve) => (release = resolve));
  store.setProposer({
    async propose(changes, now) {
      const entry = store.encode(changes, now);
      await disk;
      const version = store.view.version + 1;
      return { version, applied: store.apply(version, entry) };
    },
  });
  const report = world.report(fresh.id, TaskState.failed);
  await world.advance(100);
  release();
  await report;
  await world.settle();
  expect(world.running('web').map(({ id }) => id)).toEqual([old.id]);
});
