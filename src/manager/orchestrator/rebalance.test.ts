import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { TaskState } from '../../model/task-state.ts';
import { crowding } from '../../scheduler/index.ts';
import { rebalance } from '../controlapi/rebalance.ts';
import { steadyAfterMs } from './rebalance.ts';
import { nginx, obedient, rests, type World, worldOf } from './testing/world.ts';

const replicas = (Replicas: number) => ({ Mode: { Replicated: { Replicas } } });
const having = (container: object) => ({ TaskTemplate: { ContainerSpec: { Image: 'nginx:1', ...container } } });
const ask = (world: World, dryRun = false) => rebalance({ store: world.store }, { services: [], dryRun });
const lastRun = (world: World) => world.store.view.cluster()?.rebalancing;
const spread = (world: World, id?: string) =>
  [...world.store.view.list('node')].map((node) => world.running(id).filter(({ nodeId }) => nodeId === node.id).length);

/** All tasks are on n1, and the other nodes have just joined. */
async function crowded(services: Record<string, object>, zones = ['a', 'a']) {
  const world = await worldOf(1);
  await world.cluster(5);
  for (const [id, spec] of Object.entries(services)) await world.spec(id, spec);
  for (const [at, zone] of zones.entries()) await world.node(`n${at + 2}`, { Labels: { zone } });
  return world;
}

test('the fewest tasks move, one at a time, and no replica is ever missing', async () => {
  const world = await crowded({ web: replicas(7) });
  expect(crowding(world.store.view, world.get('web'))?.text).toContain('All replicas of web are on node n1');
  const { Moves } = await ask(world, true);
  expect([Moves.length, lastRun(world)]).toEqual([4, undefined]);
  const counts = new Set<number>();
  world.check = () => counts.add(world.running('web').length);
  expect(await ask(world)).toMatchObject({ Moves, Number: 1 });
  await expect(ask(world)).rejects.toThrow('under way');
  await world.advance(7_000);
  await world.stop();
  await world.start();
  await world.advance(60_000);
  expect([spread(world), [...counts], lastRun(world)?.Done]).toEqual([[3, 2, 2], [7, 8], 4]);
  expect(crowding(world.store.view, world.get('web'))).toBeUndefined();
  await rests(world, 600_000);
});

test('single replicas even out the nodes', async () => {
  const world = await crowded({ a: {}, b: {}, c: {}, d: {} });
  await ask(world);
  await world.advance(60_000);
  expect(spread(world)).toEqual([2, 1, 1]);
});

test.each([
  ['fails', () => TaskState.failed],
  ['never gets healthy', () => TaskState.starting],
  [
    'fails just after its start',
    ({ status }) => (status.state < TaskState.running ? TaskState.running : TaskState.failed),
  ],
])('a new task that %s ends the run, and the old ones stay', async (_, report) => {
  const world = await crowded({ web: replicas(3) });
  const before = world.running('web').map((task) => ({ ...task, meta: expect.anything() }));
  world.agent = (task) => (task.nodeId !== 'n1' && task.desired === TaskState.running ? report(task) : obedient(task));
  await ask(world);
  await world.advance(700_000);
  expect([world.running('web'), world.tasks('web').length]).toEqual([before, 4]);
  expect(lastRun(world)).toMatchObject({ Done: 0, Err: expect.stringContaining('could not move web.3 from n1') });
  await rests(world, 600_000);
});

test.each([
  ['job', { Mode: { ReplicatedJob: { MaxConcurrent: 3, TotalCompletions: 3 } } }],
  ['x-rebalance', { Labels: { 'tscluster.rebalance': 'false' } }],
  ['exclusive', { Labels: { 'tscluster.exclusive': 'true' } }],
  ['host port', { EndpointSpec: { Ports: [{ TargetPort: 80, PublishMode: 'host' }] } }],
  ['ports of its host', { TaskTemplate: nginx({ Networks: [{ Target: 'host' }] }) }],
  ['restart condition', { TaskTemplate: nginx({ RestartPolicy: { Condition: 'none' } }) }],
  ['data', having({ Mounts: [{ Type: 'volume', Source: 'v{{.Task.Slot}}', Target: '/d' }] })],
  ['data', having({ Mounts: [{ Type: 'volume', Target: '/d' }] })],
  ['data', having({ Mounts: [{ Type: 'bind', Source: '/d', Target: '/d' }] })],
])('a service stays, and says why: %s', async (word, spec) => {
  const world = await crowded({ web: { ...replicas(3), ...spec } });
  expect(await ask(world)).toEqual({ Moves: [], Skipped: [{ Name: 'web', Reason: expect.stringContaining(word) }] });
});

test.each([
  ['an upgraded cluster', {}, {}, [3, 3]],
  ['a new cluster', { rebalances: true }, {}, [1, 3]],
  ['auto', {}, { 'tscluster.rebalance': 'auto' }, [1, 1]],
  ['off', { rebalances: true }, { 'tscluster.rebalance': 'off' }, [3, 3]],
])('the leader acts by itself once nodes are steady: %s', async (_, fields, Labels, left) => {
  const checked = having({ Healthcheck: { Test: ['CMD', 'true'] } });
  const world = await crowded({ web: { ...replicas(3), ...checked }, plain: replicas(3), lone: checked });
  await world.store.transact((tx) =>
    tx.update('cluster', { ...tx.cluster(), ...fields, spec: { ...tx.cluster().spec, Labels } }),
  );
  await world.advance(steadyAfterMs - 1000);
  expect(spread(world)).toEqual([7, 0, 0]);
  await world.advance(120_000);
  expect(['web', 'plain', 'lone'].map((id) => spread(world, id)[0])).toEqual([...left, 1]);
  await rests(world, 600_000);
});

test('turning it off ends a run of the leader after the present move', async () => {
  const world = await crowded({ web: replicas(9) });
  const set = (mode: string) =>
    world.store.transact((tx) =>
      tx.update('cluster', {
        ...tx.cluster(),
        spec: { ...tx.cluster().spec, Labels: { 'tscluster.rebalance': mode } },
      }),
    );
  await set('auto');
  await world.advance(steadyAfterMs + 1000);
  await set('off');
  await world.advance(120_000);
  expect([spread(world), lastRun(world)?.Err]).toEqual([[8, 1, 0], expect.stringContaining('turned off')]);
});

test('one run spreads over zones and nodes, and a second one has nothing to do', async () => {
  const zones = fc.array(fc.constantFrom('a', 'b', 'c'), { minLength: 1, maxLength: 5 });
  const services = fc.array(fc.tuple(fc.integer({ min: 1, max: 9 }), fc.boolean()), { minLength: 1, maxLength: 4 });
  const byZone = nginx({ Placement: { Preferences: [{ Spread: { SpreadDescriptor: 'node.labels.zone' } }] } });
  const gap = (counts: number[]) => Math.max(...counts) - Math.min(...counts);
  const property = fc.property(zones, services, async (names, all) => {
    const specs = all.map(([count, isZoned], at) => [
      `s${at}`,
      { ...replicas(count), TaskTemplate: isZoned ? byZone : nginx() },
    ]);
    const world = await crowded(Object.fromEntries(specs), names);
    await ask(world);
    await world.advance(280_000);
    for (const [at, [, isZoned]] of all.entries()) {
      const zoneOf = ['', ...names].map((name) => (isZoned ? name : ''));
      const groups = [...new Set(zoneOf)].map((zone) =>
        spread(world, `s${at}`).filter((_, nth) => zoneOf[nth] === zone),
      );
      const sums = groups.map((counts) => counts.reduce((sum, count) => sum + count));
      expect(Math.max(gap(sums), ...groups.map(gap))).toBeLessThan(2);
    }
    expect((await ask(world, true)).Moves).toEqual([]);
    await world.stop();
  });
  await fc.assert(property, { seed: 1, numRuns: 60 });
});
