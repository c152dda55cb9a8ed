/**
 * The loss of most managers, or of all: what went on before is there, and no old manager splits the
 * cluster.
 */
import { describe, expect, test } from 'vitest';
import { listSeeds } from '../support/tier.ts';
import { Run, specOf } from './run.ts';
import { World } from './world.ts';

const seeds = listSeeds(2, 6);

/** Users work on the cluster for a while. */
async function use(world: World, forMs: number): Promise<void> {
  world.client.start();
  await world.pass(forMs);
  world.client.stop();
  await world.until(() => (world.client.idle ? undefined : 'a user still waits'), 30_000);
}

async function settle(world: World): Promise<void> {
  world.client.activateNodes();
  await world.until(() => world.unfinished(), 120_000);
}

describe('a cluster that has lost two of three managers', () => {
  test.each(seeds)('goes on with the third; both come back at once and split nothing (seed %i)', async (seed) => {
    const world = new World(seed);
    await world.setUp();
    await use(world, 8_000);
    await settle(world);
    const lost = world.managers.filter((_, at) => at !== seed % 3);
    const [survivor] = world.managers.filter((host) => !lost.includes(host));
    if (survivor === undefined) throw new Error('none is left');
    for (const host of lost) host.crash();
    await world.pass(10_000);
    expect(world.leader()).toBeUndefined();
    world.run(survivor.recover());
    await world.until(() => (world.leader() === survivor ? undefined : 'it does not lead'), 10_000);
    await use(world, 5_000);
    for (const host of lost) world.run(host.start()); // they were a majority
    await use(world, 10_000);
    await settle(world);
    world.judge();
    expect(new Set(world.managers.map(({ group }) => group)).size).toBe(1);
  });

  test.each(seeds)(
    'is one cluster again after a recovery where nothing was lost but a cable (seed %i)',
    async (seed) => {
      const world = new World(seed);
      await world.setUp();
      const [survivor] = world.managers.filter((_, at) => at === seed % 3);
      if (survivor === undefined) throw new Error('there is no such manager');
      for (const host of world.managers) if (host !== survivor) world.network.split(survivor.name, host.name);
      await world.pass(5_000);
      world.run(survivor.recover());
      await world.pass(10_000);
      world.network.healAll();
      await settle(world);
      world.checkers.final();
      expect(new Set(world.managers.map(({ group }) => group)).size).toBe(1);
    },
  );
});

describe('managers that were demoted and removed as lost', () => {
  test.each(seeds)('lead nothing when they come back together (seed %i)', async (seed) => {
    const world = new World(seed);
    await world.setUp();
    const [survivor, ...lost] = world.managers;
    if (survivor === undefined) throw new Error('none is left');
    for (const host of lost) host.crash();
    world.run(survivor.recover());
    await world.until(() => (world.leader() === survivor ? undefined : 'it does not lead'), 20_000);
    for (const { name } of lost) world.run(world.client.desireRole(name, 'worker'));
    const known = () => lost.map(({ name }) => survivor.process?.store.view.get('node', name));
    await world.until(() => (known().every((node) => node?.role === 'worker') ? undefined : 'not demoted'), 40_000);
    for (const { name } of lost) world.run(world.client.removeNode(name));
    await world.until(() => (known().every((node) => node === undefined) ? undefined : 'not removed'), 40_000);
    await use(world, 3_000);
    for (const host of lost) world.run(host.start());
    let ledMs = 0;
    for (let ms = 0; ms < 20_000; ms += 20) {
      await world.pass(20);
      if (lost.some(({ process }) => process?.raft.isLeader() === true)) ledMs += 20;
    }
    expect(ledMs).toBeLessThan(1_000);
    expect(lost.filter(({ process }) => process?.raft.isLeader() === true)).toEqual([]);
    await use(world, 3_000);
    world.client.final();
    await world.pass(1_000);
  });
});

describe('a cluster that has lost all managers', () => {
  test.each(seeds)('goes on from a backup, with all that was acknowledged before it (seed %i)', async (seed) => {
    const world = new World(seed);
    await world.setUp();
    world.client.start();
    await world.pass(8_000);
    const { configs } = world.client;
    const chunks: Uint8Array[] = [];
    let isWhole = false;
    const backup = async () => {
      const any = world.managers[seed % 3]?.process?.manager.backend;
      for await (const chunk of (await any?.backup()) ?? []) chunks.push(chunk);
      isWhole = true;
    };
    world.run(backup());
    await world.until(() => (isWhole ? undefined : 'no backup'), 10_000);
    await use(world, 5_000);
    for (const host of world.managers) host.crash();
    await world.pass(10_000);
    const [restored, ...others] = world.managers;
    if (restored === undefined) throw new Error('there is no machine');
    world.run(restored.restore(Buffer.concat(chunks)));
    await world.until(() => (world.leader() === restored ? undefined : 'it does not lead'), 10_000);
    const view = restored.process?.store.view;
    expect(configs.length).toBeGreaterThan(0);
    expect(configs.filter((name) => view?.configByName(name) === undefined)).toEqual([]);
    for (const host of others) world.run(host.start()); // they were a majority, and have the old state
    await settle(world);
    world.checkers.final();
    expect(new Set(world.managers.map(({ group }) => group)).size).toBe(1);
  });
});

test('a restored task runs again whose node has stopped it in mid-boot, and then lost its records', async () => {
  const run = new Run(2);
  const host = run.host('a1');
  await run.world.setUp();
  await run.put(specOf('web', [], ['node.hostname==a1']), 3_000);
  const [task] = run.view.tasksOfService(run.view.serviceByName('web').id);
  const restore = await run.backUp();
  host.powerOff();
  // An agent prepares the task after the boot, and hears of its replacement before the start.
  const controller = host.executor.controller(task, {});
  run.world.run(controller.prepare(new AbortController().signal).then(() => controller.shutdown()));
  await run.world.pass(1_000);
  host.loseDisk();
  await restore();
  host.start();
  await run.world.until(() => run.world.wrongService(), 30_000);
  expect(host.executor.running()).toContain(task.id);
});
