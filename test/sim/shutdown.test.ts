/** Hosts that shut down in order. The random faults do that too, among everything else. */
import { describe, expect, test } from 'vitest';
import type { Task } from '../../src/model/objects.ts';
import type { ServiceSpec, TaskSpec } from '../../src/model/spec.ts';
import { TaskState } from '../../src/model/task-state.ts';
import { isRunningOn, isWanted } from '../../src/tasks/task.ts';
import { listSeeds } from '../support/tier.ts';
import type { AgentHost } from './agent-host.ts';
import { World } from './world.ts';

const seeds = listSeeds(1, 3);
const Image = 'registry.example/app:1';
const withVolume = { ContainerSpec: { Image, Mounts: [{ Type: 'volume', Source: 'data', Target: '/data' }] } } as const;
const published = {
  Ports: [{ TargetPort: 80, PublishedPort: 7000, Protocol: 'tcp', PublishMode: 'ingress' }],
} as const;

/** A cluster with a service of one task, which runs on `host`. */
async function clusterWith(seed: number, spec: Partial<ServiceSpec>, template: Partial<TaskSpec> = {}) {
  const world = new World(seed);
  await world.setUp();
  for (const { executor } of world.agents) executor.exit = () => false; // no job ends by itself
  const view = () => world.leader()?.process?.store.view;
  const tasks = () => [...(view()?.list('task') ?? [])].filter(({ serviceName }) => serviceName === 'one');
  const serving = () => tasks().find((task) => isRunningOn(task, view()?.get('node', task.nodeId)));
  const TaskTemplate = { ContainerSpec: { Image }, ...template };
  const whole = { Name: 'one', Labels: {}, Mode: { Replicated: { Replicas: 1 } }, TaskTemplate, ...spec };
  void world.leader()?.process?.manager.backend.call('service.create', { spec: whole });
  await world.until(() => (serving() === undefined ? 'it does not run' : undefined), 30_000);
  const first = serving() ?? expect.fail();
  const host = world.agents.find(({ name }) => name === first.nodeId) ?? expect.fail();
  /** `watch` runs after each step. */
  const shutDown = async (hosts: readonly AgentHost[] = [host], watch = () => {}) => {
    for (const one of hosts) world.run(one.shutDown());
    await world.until(() => (watch(), hosts.some(({ alive }) => alive) ? 'a host is on' : undefined), 200_000);
  };
  const untilServing = (isRight: (task: Task) => boolean, limitMs: number) =>
    world.until(() => (tasks().some((task) => task === serving() && isRight(task)) ? undefined : 'not yet'), limitMs);
  const isBack = ({ id }: Task) => id === first.id && host.executor.isRunning(id);
  return { world, first, host, tasks, shutDown, untilServing, isBack };
}

describe.each(seeds)('a host that shuts down (seed %i)', (seed) => {
  test('loses its traffic, then stops its task, and only then and at once another node runs it', async () => {
    const ContainerSpec = { Image, StopGracePeriod: 120e9 };
    const cluster = await clusterWith(seed, { EndpointSpec: published }, { ContainerSpec });
    const { world, first, host, tasks } = cluster;
    world.slowContainers = true;
    await cluster.shutDown([host], () => {
      const isRouted = world.agents.some(({ executor }) => executor.networks?.state.tasks.get(first.id)?.active);
      if (host.executor.isRunning(first.id)) expect(tasks()).toHaveLength(1);
      else expect(isRouted).toBe(false);
    });
    await world.pass(1_000);
    expect(tasks()).toMatchObject([{ status: { state: TaskState.running, halted: true } }, { restarts: [] }]);
    world.slowContainers = false;
    await cluster.untilServing(({ nodeId }) => nodeId !== host.name, 120_000);
    await world.pass(1_000);
    host.start();
    await world.until(() => world.unfinished(), 60_000);
    expect(host.executor.starts(first.id)).toBe(1);
  });

  test.each([
    ['a local volume', {}, withVolume, 28_000],
    ['a failover delay', { Labels: { 'tscluster.failover-delay': '1m' } }, {}, 88_000],
    ['no restarts', {}, { RestartPolicy: { Condition: 'none' } }, 60_000],
  ] as const)('keeps a task with %s, and runs it again', async (_, spec, template, awayMs) => {
    const { world, host, tasks, shutDown, untilServing, isBack } = await clusterWith(seed, spec, template);
    await shutDown();
    await world.pass(awayMs);
    host.start();
    await untilServing(isBack, 20_000);
    expect(tasks()).toMatchObject([{ restarts: [], status: { err: '' } }]);
  });

  test('does not complete a job that it interrupts', async () => {
    const { first, tasks, shutDown, untilServing } = await clusterWith(seed, { Mode: { ReplicatedJob: {} } });
    await shutDown();
    await untilServing(({ id }) => id !== first.id, 10_000);
    expect(tasks()[0]?.status.state).toBe(TaskState.running);
  });

  test('stops its containers though its daemon is told to stop meanwhile', async () => {
    const { world, host } = await clusterWith(seed, { EndpointSpec: published });
    world.run(host.shutDown());
    world.run(host.stop());
    await world.until(() => (host.alive ? 'the host is on' : undefined), 60_000);
    expect(host.executor.running()).toEqual([]);
  });

  test('stops its containers when no manager can be reached', async () => {
    const { world, host, shutDown, untilServing, isBack } = await clusterWith(seed, {}, withVolume);
    for (const manager of world.managers) manager.crash();
    await shutDown();
    host.start();
    for (const manager of world.managers) world.run(manager.start());
    await untilServing(isBack, 30_000);
  });

  test('with all others finds its task and its volume in place ten minutes later', async () => {
    const { world, host, tasks, shutDown, untilServing, isBack } = await clusterWith(seed, {}, withVolume);
    await shutDown(world.agents);
    for (const manager of world.managers) manager.crash();
    await world.pass(600_000);
    for (const manager of world.managers) world.run(manager.start());
    for (const agent of world.agents) if (agent !== host) agent.start();
    await world.pass(20_000);
    host.start();
    await untilServing(isBack, 20_000);
    await world.until(() => world.unfinished(), 60_000);
    expect(tasks().filter(isWanted)).toHaveLength(1);
  });
});
