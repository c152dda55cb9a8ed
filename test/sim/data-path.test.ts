/** Changes of the data path. `data-path.ts` checks at each step that the nodes understand each other. */
import { expect, test } from 'vitest';
import { dataPathOf } from '../../src/model/networks/data-path.ts';
import { Run } from './run.ts';

async function setUp(seed = 4) {
  const run = new Run(seed);
  await run.world.setUp();
  const order = () => dataPathOf(run.view.cluster());
  const settled = () => run.world.until(() => run.world.unfinished(), 60_000);
  return { run, world: run.world, order, settled };
}

test.each([1, 2, 4])('a change ends although the leader dies at each step (seed %i)', async (seed) => {
  const { run, world, order, settled } = await setUp(seed);
  const containers = () => world.agents.flatMap(({ executor }) => executor.running());
  const before = containers();
  for (const mode of ['encrypted', 'plain'] as const) {
    const first = order().turn + 1;
    world
      .leader()
      ?.process?.manager.backend.call('cluster.dataPath', { mode })
      .catch(() => {});
    for (const turn of [first, first + 1, first + 2]) {
      await run.until(`turn ${turn}`, () => world.leader() !== undefined && order().turn >= turn);
      const leader = world.leader() ?? expect.fail();
      leader.crash();
      await run.until('another leads', () => world.leader());
      world.run(leader.start());
    }
    await settled();
    expect(order()).toEqual({ step: mode === 'plain' ? 'plain' : 'sealed', wanted: mode, turn: first + 2 });
  }
  expect(containers()).toEqual(before);
});

test('lost test packets and a missing module take the trial back, and a later one passes', async () => {
  const { run, world, order, settled } = await setUp();
  const change = async () => {
    expect(await run.call('cluster.dataPath', { mode: 'encrypted' })).toBe('');
    await settled();
    return order();
  };
  world.dataPaths.closed.add(1);
  expect(await change()).toMatchObject({ step: 'plain', refusal: expect.stringMatching(/^node a1 gets no packet/) });
  const networks = run.host('a3').executor.networks ?? expect.fail();
  networks.tunnelFault = 'no module';
  expect(await change()).toMatchObject({ step: 'plain', refusal: 'node a3: no module' });
  networks.tunnelFault = undefined;
  expect(await change()).toEqual({ step: 'sealed', wanted: 'encrypted', turn: 7 });
});

test('once traffic moves, the change waits for a node that dies, and goes on with its return', async () => {
  const { run, world, order, settled } = await setUp();
  world
    .leader()
    ?.process?.manager.backend.call('cluster.dataPath', { mode: 'encrypted' })
    .catch(() => {});
  await run.until('traffic moves', () => order().step === 'send');
  const late = world.agents.find(({ executor }) => executor.networks?.state.self?.tunnel?.step === 'listen');
  late.powerOff();
  await world.pass(30_000);
  expect(order().step).toBe('send');
  expect(await run.call('cluster.dataPath', { mode: 'plain' })).toContain('still becoming encrypted');
  late.start();
  await settled();
  expect(order().step).toBe('sealed');
});

test('the test packets of a node that was removed are not missed', async () => {
  const { run, world, order, settled } = await setUp();
  world.dataPaths.closed.add(1);
  world.scrap(run.host('a1'));
  expect(await run.call('node.remove', { id: 'a1', force: true })).toBe('');
  expect(await run.call('cluster.dataPath', { mode: 'encrypted' })).toBe('');
  await settled();
  expect(order().step).toBe('sealed');
});

test.each([
  { saved: 'plain', later: 'encrypted' },
  { saved: 'encrypted', later: 'plain' },
] as const)('a backup that is $saved, of nodes that are $later since, gives an encrypted cluster', async (modes) => {
  const { run, world, order, settled } = await setUp();
  const change = async (mode: string) => {
    await run.call('cluster.dataPath', { mode });
    await settled();
  };
  await change(modes.saved);
  const restore = await run.backUp();
  await change(modes.later);
  const steps = new Set<string | undefined>();
  await restore();
  const until = world.clock.monotonic() + 45_000;
  await run.until(
    'the nodes have been back for a while',
    () => {
      for (const { executor } of world.agents) steps.add(executor.networks?.state.self?.tunnel?.step);
      return world.clock.monotonic() > until;
    },
    60_000,
  );
  expect(world.dataPaths.unfinished()).toBeUndefined();
  expect(order()).toMatchObject({ step: 'sealed', wanted: 'encrypted' });
  if (modes.later === 'encrypted') expect([...steps]).toEqual(['sealed']);
});
