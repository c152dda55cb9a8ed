/** Faults that outlast a lease. `OneWriter` checks after every step that no slot runs twice. */
import { describe, expect, test } from 'vitest';
import type { ServiceSpec } from '../../src/model/spec.ts';
import { TaskState } from '../../src/model/task-state.ts';
import { exclusive } from './leases.ts';
import { World } from './world.ts';

const spec: ServiceSpec = {
  Name: 'db',
  Labels: exclusive,
  Mode: { Replicated: { Replicas: 1 } },
  TaskTemplate: { ContainerSpec: { Image: 'registry.example/db:1' } },
};

/** A cluster whose exclusive task `first` runs on `host`. */
async function cluster(seed: number) {
  const world = new World(seed);
  await world.setUp();
  const leader = () => world.leader() ?? expect.fail('nobody leads');
  const backend = () => leader().process?.manager.backend ?? expect.fail();
  const tasks = () =>
    [...(world.leader()?.process?.store.view.list('task') ?? [])].filter(({ serviceName }) => serviceName === 'db');
  const writer = () => tasks().find(({ id }) => world.agents.some(({ executor }) => executor.isRunning(id)));
  const create = () => void backend().call('service.create', { spec });
  create();
  await world.until(() => (writer()?.status.state === TaskState.running ? undefined : 'it does not run'), 10_000);
  const first = writer() ?? expect.fail();
  const host = world.agents.find(({ name }) => name === first.nodeId) ?? expect.fail();
  const replaced = (limitMs: number) =>
    world.until(() => ([undefined, first.id].includes(writer()?.id) ? 'it is not replaced' : undefined), limitMs);
  const update = async (change: Partial<ServiceSpec>) => {
    const { id, meta } = backend().view.serviceByName('db') ?? expect.fail();
    void backend().call('service.update', { id, version: meta.version, spec: { ...spec, ...change } });
    await world.pass(1_000);
  };
  const changeLeader = async () => {
    const old = leader();
    old.crash();
    await world.until(() => (world.leader() === undefined ? 'nobody leads' : undefined), 10_000);
    world.run(old.start());
  };
  return { world, first, host, leader, backend, tasks, create, replaced, update, changeLeader };
}

type Cluster = Awaited<ReturnType<typeof cluster>>;

describe.each([1, 2])('an exclusive task (seed %i)', (seed) => {
  test.each<[string, (cluster: Cluster) => unknown]>([
    ['is cut off', ({ world, host }) => world.network.cut(host.name)],
    ['has a dead daemon', ({ host }) => host.crash()],
    ['has a frozen daemon', ({ host }) => host.clock?.freeze()],
    [
      'is cut off while the leader changes twice',
      async ({ world, host, changeLeader }) => {
        world.network.cut(host.name);
        await changeLeader();
        await world.pass(12_000);
        await changeLeader();
      },
    ],
    [
      'is cut off together with the leader',
      ({ world, host, leader }) => {
        const inside = [host.name, leader().name];
        for (const { name } of [...world.managers, ...world.agents])
          if (!inside.includes(name)) for (const one of inside) world.network.split(one, name);
      },
    ],
    [
      'is cut off and removed, while the service is scaled to 0 and back and the leader changes',
      async ({ world, host, update, changeLeader }) => {
        world.network.cut(host.name);
        world.run(world.client.removeNode(host.name));
        await world.pass(1_000);
        await update({ Mode: { Replicated: { Replicas: 0 } } });
        await changeLeader();
        await world.pass(2_000);
        await update({});
      },
    ],
    [
      'is cut off, while the service is removed and created again',
      async ({ world, host, backend, create }) => {
        world.network.cut(host.name);
        void backend().call('service.remove', { id: 'db' });
        await world.pass(5_000);
        create();
      },
    ],
  ])('stops before another starts if its node %s', async (_, fault) => {
    const all = await cluster(seed);
    await fault(all);
    await all.replaced(60_000);
    expect(all.host.executor.isRunning(all.first.id)).toBe(false);
  });

  test.each<[string, (cluster: Cluster) => Promise<unknown>]>([
    ['an election', ({ changeLeader }) => changeLeader()],
    ['a restart of its daemon', ({ world, host }) => (host.crash(), world.pass(8_000).then(() => host.start()))],
    [
      'a short cut and an election',
      async ({ world, host, changeLeader }) => {
        world.network.cut(host.name);
        await world.pass(6_000);
        await changeLeader();
        world.network.heal(host.name);
      },
    ],
  ])('keeps running through %s', async (_, fault) => {
    const all = await cluster(seed);
    await fault(all);
    await all.world.pass(45_000);
    expect(all.host.executor.isRunning(all.first.id)).toBe(true);
    expect(all.world.unfinished()).toBeUndefined();
  });

  test('stops without a quorum, says why, and is restarted afterwards', async () => {
    const { world, first, host, tasks, replaced } = await cluster(seed);
    for (const manager of world.managers.slice(1)) manager.crash();
    await world.pass(23_000);
    expect(host.executor.isRunning(first.id)).toBe(false);
    for (const manager of world.managers.slice(1)) world.run(manager.start());
    await replaced(20_000);
    expect(tasks()[0]?.status).toMatchObject({ state: TaskState.failed, err: expect.stringMatching(/^lease expired/) });
  });

  test('is replaced without waiting for its lease when it reports its end', async () => {
    const { update, replaced } = await cluster(seed);
    await update({ TaskTemplate: { ...spec.TaskTemplate, ForceUpdate: 1 } });
    await replaced(10_000);
  });
});

test('a replacement says that it waits for its lease', async () => {
  const { world, host, tasks } = await cluster(1);
  world.network.cut(host.name);
  await world.pass(15_000);
  expect(tasks()[1]?.status.err).toMatch(/^waiting for its lease/);
});

test('a change of the label replaces the task', async () => {
  const { update, replaced } = await cluster(1);
  await update({ Labels: {} });
  await replaced(10_000);
});

test('the check sees two writers when a dead daemon has no watchdog', async () => {
  const { world, host } = await cluster(1);
  host.executor.exit = () => false;
  host.crash();
  await expect(world.pass(60_000)).rejects.toThrow(/exclusive db.1 runs as/);
});
