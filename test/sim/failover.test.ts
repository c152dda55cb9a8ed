/** Nodes that fall silent or are drained. The invariants of `failovers.ts` hold throughout. */
import { describe, expect, test } from 'vitest';
import type { Labels } from '../../src/model/spec.ts';
import { isRunningOn } from '../../src/tasks/task.ts';
import { listSeeds } from '../support/tier.ts';
import { cutOff, overload, stall } from './storms.ts';
import { World } from './world.ts';

const EndpointSpec = {
  Ports: [{ TargetPort: 80, PublishedPort: 7000, Protocol: 'tcp', PublishMode: 'ingress' }],
} as const;

/** A cluster with the published service `web`, which is spread evenly over the five agents. */
async function clusterWith(seed: number, Replicas: number, Labels: Labels = {}) {
  const world = new World(seed);
  await world.setUp();
  const leader = () => world.leader()?.process ?? expect.fail('nobody leads');
  const view = () => leader().store.view;
  const tasks = () => [...view().list('task')].filter(({ serviceName }) => serviceName === 'web');
  const serving = () => tasks().filter((task) => isRunningOn(task, view().get('node', task.nodeId)));
  const TaskTemplate = { ContainerSpec: { Image: 'registry.example/app:1' } };
  const spec = { Name: 'web', Labels, Mode: { Replicated: { Replicas } }, TaskTemplate, EndpointSpec };
  void leader().manager.backend.call('service.create', { spec });
  const until = (isSo: () => boolean, limitMs: number) => world.until(() => (isSo() ? undefined : `${isSo}`), limitMs);
  await until(() => serving().length === Replicas, 30_000);
  await world.pass(15_000);
  const braked = () => [...view().list('node')].filter(({ status }) => status.braked === true).map(({ id }) => id);
  const drain = (id: string) => {
    const { meta, spec: own } = view().get('node', id) ?? expect.fail();
    const change = { id, version: meta.version, spec: { ...own, Availability: 'drain' } } as const;
    void leader().manager.backend.call('node.update', change);
  };
  const agent = (name?: string) => world.agents.find((one) => one.name === name) ?? expect.fail();
  /** The backends of `web` to which a node sends requests, and whose containers run. */
  const backendsAt = (name: string) =>
    tasks().filter(
      ({ id, nodeId }) =>
        agent(name).executor.networks?.state.tasks.get(id)?.active === true && agent(nodeId).executor.isRunning(id),
    );
  return { world, leader, view, tasks, serving, until, braked, drain, agent, backendsAt };
}

describe.each(listSeeds(1, 3))('seed %i', (seed) => {
  test.each(['cut off', 'stalled'])('three nodes that are %s for 20 s keep their tasks', async (how) => {
    const { world, tasks, serving, until, braked } = await clusterWith(seed, 10);
    const silent = world.agents.slice(0, 3);
    const heal = how === 'stalled' ? stall(silent) : cutOff(world, silent);
    await world.pass(20_000);
    expect(braked()).toEqual(['a1', 'a2', 'a3']);
    heal();
    await until(() => serving().length === 10, 20_000);
    await world.pass(40_000);
    expect([tasks().length, braked()]).toEqual([10, []]);
  });

  test('three dead nodes are replaced one by one after the wait, also by a new leader', async () => {
    const { world, tasks, serving, until, braked } = await clusterWith(seed, 10);
    for (const agent of world.agents.slice(0, 3)) agent.powerOff();
    await world.pass(12_000);
    world.leader()?.crash();
    await world.pass(18_000);
    expect([tasks().length, braked().length]).toEqual([10, 3]);
    for (const left of [2, 1, 0]) {
      await until(() => braked().length === left, 11_000);
      await world.pass(5_000);
      expect(serving()).toHaveLength(10 - 2 * left);
    }
  });

  test('a service whose nodes are all braked gets one task at once, and a drain moves more', async () => {
    const { world, tasks, serving, until, drain, agent } = await clusterWith(seed, 3);
    const names = tasks().map(({ nodeId }) => nodeId);
    cutOff(world, names.map(agent));
    await world.pass(8_000);
    expect([tasks().length, serving().length]).toEqual([4, 1]);
    drain(tasks().find(({ slot }) => slot !== serving()[0]?.slot)?.nodeId ?? '');
    await until(() => serving().length === 2, 5_000);
    await world.pass(10_000);
    expect(tasks()).toHaveLength(5);
  });

  test('a brake of 0s releases all nodes', async () => {
    const { world, leader, view, serving, until, braked } = await clusterWith(seed, 10);
    cutOff(world, world.agents.slice(0, 3));
    await until(() => braked().length === 3, 5_000);
    const { meta, spec } = view().cluster() ?? expect.fail();
    const Labels = { 'tscluster.failover-brake': '0s' };
    const keys = { rotateWorkerToken: false, rotateManagerToken: false, rotateUnlockKey: false };
    void leader().manager.backend.call('cluster.update', { version: meta.version, spec: { ...spec, Labels }, ...keys });
    await until(() => serving().length === 10, 5_000);
    expect(braked()).toEqual([]);
  });

  test('one dead host is replaced after three heartbeats', async () => {
    const { world, tasks, braked, agent } = await clusterWith(seed, 10);
    agent('a1').powerOff();
    await world.pass(3_800);
    expect([tasks().length, braked()]).toEqual([12, []]);
  });

  test('nodes that stall under the work of a failover stay up', async () => {
    const { world, view, tasks, serving, until, agent } = await clusterWith(seed, 10);
    const heal = overload(world, agent('a1'));
    await world.pass(14_000);
    expect(world.agents.some(({ clock }) => clock?.frozen)).toBe(true);
    expect([...view().list('node')].filter(({ status }) => status.state === 'down')).toMatchObject([{ id: 'a1' }]);
    heal();
    await until(() => serving().length === 10, 20_000);
    expect(tasks().length).toBeLessThanOrEqual(12);
  });

  test('a task on a silent node keeps its traffic until its service has another backend', async () => {
    const cluster = await clusterWith(seed, 1, { 'tscluster.failover-delay': '20s' });
    const { world, serving, until, agent, backendsAt } = cluster;
    const { id, nodeId } = serving()[0] ?? expect.fail();
    const client = nodeId === 'a1' ? 'a2' : 'a1';
    stall([agent(nodeId)]);
    await until(() => {
      expect(backendsAt(client)).not.toEqual([]);
      return backendsAt(client).every((task) => task.id !== id);
    }, 30_000);
    await world.pass(1_000);
    expect(backendsAt(client)).toEqual(serving());
  });

  test('a drain takes no backend away before the next one serves, however slowly that starts', async () => {
    const { world, serving, until, drain, agent, backendsAt } = await clusterWith(seed, 15);
    world.slowContainers = true;
    drain('a1');
    await until(() => {
      expect(serving().length).toBeGreaterThanOrEqual(15);
      expect(backendsAt('a2').length).toBeGreaterThanOrEqual(15);
      return agent('a1').executor.running().length === 0;
    }, 500_000);
  });
});
