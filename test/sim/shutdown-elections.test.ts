/** An election amid a host's shutdown cuts no request. Judged by the signal that the container gets. */
import { describe, expect, test } from 'vitest';
import { VirtualClock } from '../../src/lib/testing/virtual-clock.ts';
import { createAuthority } from '../../src/pki/root.ts';
import { Run } from './run.ts';
import { Shell } from './shell.ts';
import type { World } from './world.ts';

const root = createAuthority(new VirtualClock().now());

/** A site runs on every node, and m1 leads. The proxy a1 has a request open to its task on `name`. */
async function openRequest(seed: number, name: string) {
  const run = new Run(seed, 0, { root, hasAgentOnManager: true, size: { managers: 3, agents: 3 } });
  const { world } = run;
  const [proxy, host] = [run.host('a1'), run.host(name)];
  proxy.accepting = () => ({});
  await world.setUp();
  const shell = new Shell(world);
  for (const { id } of [...run.view.list('service')]) await shell.ok(`service rm ${id}`);
  await run.until('no other task takes the first turn', () => run.view.count('task') === 0);
  await shell.ok('update --route-nodes node.id==a1');
  await shell.ok('service create -d --name web --mode global --route a.test:80,tls=off good');
  const findTask = () => host.executor.running().find((id) => run.view.get('task', id)?.serviceName === 'web');
  const isRouted = (id: string) => proxy.executor.networks.state.tasks.get(id)?.active === true;
  await run.until('the site serves', () => isRouted(findTask()));
  await world.pass(3_000);
  expect(world.leader().name).toBe('m1');
  const id = findTask();
  proxy.setBusyTasks([id]);
  return {
    run,
    world,
    proxy,
    host,
    id,
    isRouted: () => isRouted(id),
    isSignalled: () => host.executor.signals(id) > 0,
  };
}

const elections: Record<string, (world: World) => unknown> = {
  'loses its power': (world) => world.managers[0].crash(),
  'is stopped': (world) => world.run(world.managers[0].stop()),
  'hands over': (world) => world.run(world.managers[0].process.raft.transferLeadership()),
};

describe.each([1, 2])('a host that shuts down (seed %i)', (seed) => {
  test.each([
    ['a2', 'loses its power', 3_000],
    ['a2', 'loses its power', 0],
    ['a2', 'is stopped', 3_000],
    ['a2', 'is stopped', 0],
    ['m1', 'hands over', 3_000],
  ])('%s finishes an open request if the leader %s after %i ms', async (name, election, afterMs) => {
    const { run, world, proxy, host, isRouted, isSignalled } = await openRequest(seed, name);
    world.run(host.shutDown());
    await world.pass(afterMs);
    elections[election](world);
    await world.pass(20_000);
    expect(world.leader().name).not.toBe('m1');
    expect({ isRouted: isRouted(), isSignalled: isSignalled() }).toEqual({ isRouted: false, isSignalled: false });
    proxy.setBusyTasks([]);
    await run.until('the task stops', isSignalled, 1_000);
  });

  test('tells the next leader that its task has stopped', async () => {
    const { run, world, proxy, host, id, isSignalled } = await openRequest(seed, 'a2');
    proxy.setBusyTasks([]);
    world.run(host.shutDown());
    await run.until('the task stops', isSignalled);
    world.managers[0].crash();
    await run.until('the host is off', () => !host.alive);
    expect(run.view.get('task', id).status.halted).toBe(true);
  });

  test('stops its task once the managers have been away for ten seconds', async () => {
    const { world, host, isSignalled } = await openRequest(seed, 'a2');
    world.run(host.shutDown());
    await world.pass(3_000);
    for (const manager of world.managers) manager.kill();
    await world.pass(9_000);
    expect(isSignalled()).toBe(false);
    await world.until(() => (host.alive ? 'the host is on' : undefined), 4_000);
  });
});
