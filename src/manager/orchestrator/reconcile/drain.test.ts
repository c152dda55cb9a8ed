import { describe, expect, test, vi } from 'vitest';
import type { Task } from '../../../model/objects.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import { TaskState } from '../../../model/task-state.ts';
import { isLive } from '../../../tasks/task.ts';
import { nginx, obedient, stays, worldOf } from '../testing/world.ts';
import { drainPatienceMs } from './handover.ts';

const mounting = (mount: object) => ({
  ContainerSpec: {
    Image: 'nginx:1',
    Mounts: [{ Type: 'bind', Source: '/shared', Target: '/data', ...mount } as const],
  },
});

/** Four tasks on n1, and an empty n2 on which a task gets as far as `there` says. */
async function crowded(spec: Partial<ServiceSpec> = {}, there: typeof obedient = () => undefined) {
  const world = await worldOf(1);
  await world.spec('web', { Mode: { Replicated: { Replicas: 4 } }, ...spec });
  await world.node('n2');
  world.agent = (task) => (task.nodeId === 'n1' || !isLive(task) ? obedient(task) : there(task));
  const on = (nodeId: string) => world.tasks('web').filter((task) => task.nodeId === nodeId && isLive(task));
  const counts = () => [on('n1').length, on('n2').length];
  const run = async (task: Task | undefined) => {
    await world.report(task?.id ?? '', TaskState.running);
    await world.settle();
  };
  return { world, on, counts, run, drain: () => world.node('n1', { Availability: 'drain' }) };
}

describe('a drain', () => {
  test.each([
    [1, 1],
    [2, 2],
    [0, 4],
  ])('with parallelism %i starts %i tasks and stops none before they run', async (Parallelism, started) => {
    const { world, counts, drain } = await crowded({ UpdateConfig: { Parallelism } });
    await drain();
    await world.advance(5 * drainPatienceMs);
    expect(counts()).toEqual([4, started]);
    world.check = () => expect(world.running('web').length).toBeGreaterThanOrEqual(4);
    world.agent = obedient;
    await world.settle();
    expect(counts()).toEqual([0, 4]);
    await stays(world);
  });

  test('gives no turn to a write that the store builds again, once another task has taken it', async () => {
    const { world, counts, drain } = await crowded({ UpdateConfig: { Parallelism: 1 } });
    const batch = vi.spyOn(world.store, 'batch');
    await drain();
    const [[item], build] = batch.mock.calls.find(([[first]]) => first.turn === 'drain');
    await world.store.batch([{ ...item, slot: (item.slot % 4) + 1 }], build);
    await world.settle();
    expect(counts()).toEqual([4, 1]);
  });

  test('goes on when the constraint is removed that kept the successor from every other node', async () => {
    const TaskTemplate = { ...nginx(), Placement: { Constraints: ['node.id==n1'] } };
    const { world, counts, drain } = await crowded({ TaskTemplate }, obedient);
    await drain();
    expect(counts()).toEqual([4, 0]);
    await world.spec('web', { TaskTemplate: nginx() });
    expect(counts()).toEqual([0, 4]);
    await stays(world);
  });

  test('keeps its pace under a new leader, and ends where it is when the node is active again', async () => {
    const { world, on, counts, run, drain } = await crowded();
    await drain();
    await world.stop();
    await world.start();
    expect(counts()).toEqual([4, 1]);
    await run(on('n2')[0]);
    expect(counts()).toEqual([3, 2]);
    await world.node('n1', { Availability: 'active' });
    expect(counts()).toEqual([3, 1]);
    await stays(world);
  });

  test('stops a task that writes to a mount first, and the next only when its successor runs', async () => {
    const prepared = () => TaskState.ready;
    const { on, counts, run, drain } = await crowded({ TaskTemplate: mounting({}) }, prepared);
    await drain();
    expect(counts()).toEqual([3, 1]);
    await run(on('n2')[0]);
    expect(counts()).toEqual([2, 2]);
  });

  test.each([
    ['a read-only mount', { TaskTemplate: mounting({ ReadOnly: true }) }],
    ['a mount and start-first', { TaskTemplate: mounting({}), UpdateConfig: { Parallelism: 1, Order: 'start-first' } }],
    ['a host port', { Mode: { Replicated: { Replicas: 1 } }, EndpointSpec: { Ports: [hostPort()] } }],
  ] as const)('starts the successor of a task with %s first', async (_, spec) => {
    const { on, drain } = await crowded(spec, () => TaskState.ready);
    const before = on('n1').map(({ meta, ...task }) => ({ ...task, leave: { reason: 'drain' } }));
    await drain();
    expect([on('n1'), on('n2')]).toMatchObject([before, [{ desired: TaskState.running }]]);
  });

  test.each([
    ['is exclusive', { Labels: { 'tscluster.exclusive': 'true' } }],
    ['owns a volume', { TaskTemplate: mounting({ Type: 'volume', Source: 'data-{{.Task.Slot}}' }) }],
  ])('never starts a second task in a slot if the service %s', async (_, spec) => {
    const { world, drain } = await crowded({ ...spec, UpdateConfig: { Parallelism: 1, Order: 'start-first' } });
    await drain();
    expect(world.tasks('web').slice(4)).toMatchObject([{ desired: TaskState.ready, handover: 'stop-first' }]);
  });

  test('keeps the tasks of a paused update until their successors run', async () => {
    const { world, counts, drain } = await crowded({}, (task) =>
      task.spec.ContainerSpec.Image === 'bad' ? TaskState.rejected : undefined,
    );
    await world.spec('web', { TaskTemplate: nginx({}, 'bad') });
    expect(world.get('web')?.updateStatus?.state).toBe('paused');
    await drain();
    expect(counts()).toEqual([4, 1]);
  });

  test('keeps a task that has returned until its successor runs, although a newer one is on a dead node', async () => {
    const { world, on, run, drain } = await crowded({ Mode: { Replicated: { Replicas: 1 } } });
    await world.node('n1', { state: 'down' });
    await run(on('n2')[0]);
    await world.node('n2', { state: 'down' });
    await world.node('n1');
    await world.node('n3');
    expect(['n1', 'n2', 'n3'].map((id) => on(id).length)).toEqual([1, 1, 0]);
    await drain();
    expect([on('n1').length, on('n3').length]).toEqual([1, 1]);
    await run(on('n3')[0]);
    expect([on('n1').length, on('n3').length]).toEqual([0, 1]);
    await stays(world);
  });
});

describe('a drain ends', () => {
  test('after half a minute for all tasks when no other node fits', async () => {
    const { world, counts, drain } = await crowded();
    await world.node('n2', { Availability: 'pause' });
    await drain();
    await world.advance(drainPatienceMs - 1);
    expect(counts()).toEqual([4, 0]);
    await world.advance(1);
    expect(counts()).toEqual([0, 0]);
  });

  test.each([{}, { MaxAttempts: 1 }])('when the new tasks keep failing (restart policy %j)', async (RestartPolicy) => {
    const { world, on, drain } = await crowded({ TaskTemplate: nginx({ RestartPolicy }) }, () => TaskState.failed);
    await drain();
    await world.advance(drainPatienceMs - 1);
    expect(on('n1')).toHaveLength(4);
    await world.advance(60_000);
    expect(on('n1')).toEqual([]);
  });

  test.each([nginx(), mounting({})])('task by task at the progress deadline when they hang', async (TaskTemplate) => {
    const Labels = { 'tscluster.update.progress-deadline': '2m' };
    const { world, on, drain } = await crowded({ Labels, TaskTemplate });
    await drain();
    for (const left of [4, 3, 2, 1]) {
      expect(on('n1')).toHaveLength(left);
      await world.advance(120_000);
    }
    expect(on('n1')).toEqual([]);
  });
});

test('an eviction moves one task at a time, the new one first', async () => {
  const TaskTemplate = nginx({ Placement: { Constraints: ['node.labels.busy!=yes'] } });
  const { world, on, counts, run } = await crowded({ TaskTemplate });
  await world.node('n1', { Labels: { busy: 'yes' } });
  expect(counts()).toEqual([4, 1]);
  await run(on('n2')[0]);
  expect(counts()).toEqual([3, 2]);
});

function hostPort() {
  return { TargetPort: 80, PublishedPort: 80, Protocol: 'tcp', PublishMode: 'host' } as const;
}
