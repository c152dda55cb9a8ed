import { expect, test } from 'vitest';
import type { ManagerBackend } from '../../src/model/messages/control.ts';
import type { Service } from '../../src/model/objects.ts';
import type { NodeSpec, ServiceSpec, TaskSpec } from '../../src/model/spec.ts';
import { TaskState } from '../../src/model/task-state.ts';
import { isAll } from '../support/tier.ts';
import { World } from './world.ts';

const replicas = 6;
const updateLimitMs = 120_000;
const parallelism = 2;

type Order = 'stop-first' | 'start-first';

/**
 * One service is updated; at the `at`-th write after that something goes wrong with the managers,
 * never with the agents. `hit`: it did, before the update was over. `writes`: how many were seen until then.
 */
async function updated(seed: number, { order, at, fault }: Plan) {
  const world = new World(seed);
  let hit = false;
  let writes = 0;
  await world.script(async () => {
    await create(world, order);
    const base = await begin(world);
    await world.until(() => {
      checkBounds(world, order);
      const version = world.leader()?.process?.store.view.version ?? 0;
      if (state(world) !== 'completed') writes = version - base;
      if (!hit && writes >= at) {
        hit = true;
        fault(world);
      }
      return state(world) === 'completed' ? undefined : `the update is ${state(world)}`;
    }, updateLimitMs);
  });
  const images = [...(service(world)?.tasks ?? [])].map((task) => task.spec.ContainerSpec.Image);
  expect(images).toEqual(Array(replicas).fill('app:2'));
  return { hit, writes };
}

interface Plan {
  readonly order: Order;
  readonly at: number;
  readonly fault: (world: World) => void;
}

function leaderOf(world: World): ManagerBackend | undefined {
  return world.leader()?.process?.manager.backend;
}

function service(world: World) {
  const view = world.leader()?.process?.store.view;
  const found = view?.serviceByName('updated');
  if (view === undefined || found === undefined) return undefined;
  const tasks = [...view.tasksOfService(found.id)].filter((task) => task.desired === TaskState.running);
  return { found, tasks };
}

function state(world: World): string {
  return service(world)?.found.updateStatus?.state ?? 'unknown';
}

async function create(world: World, Order: Order, template: Partial<TaskSpec> = {}): Promise<void> {
  // With a writable mount, the order also holds for drains and evictions.
  const Mounts = [{ Type: 'bind', Source: '/shared', Target: '/data' }] as const;
  const spec: ServiceSpec = {
    Name: 'updated',
    Labels: {},
    TaskTemplate: { ...template, ContainerSpec: { Image: 'app:1', Mounts, StopGracePeriod: 90_000_000_000 } },
    Mode: { Replicated: { Replicas: replicas } },
    UpdateConfig: { Parallelism: parallelism, Order, Monitor: 1_000_000_000 },
  };
  world.run(Promise.resolve(leaderOf(world)?.call('service.create', { spec })).then(() => {}));
  // As the managers see it: an update does not wait for a task that they do not know to run.
  const running = () => (service(world)?.tasks ?? []).filter(({ status }) => status.state === TaskState.running);
  await world.until(() => (running().length === replicas ? undefined : 'it does not run yet'), 60_000);
}

/**
 * Resolves with the version at which the update was acknowledged. `read`: the version that it
 * names, when not the newest.
 */
async function begin(world: World, image = 'app:2', read?: number): Promise<number> {
  let version: number | undefined;
  const old: Service | undefined = service(world)?.found;
  if (old === undefined) throw new Error('the service is not there');
  const TaskTemplate = { ContainerSpec: { ...old.spec.TaskTemplate.ContainerSpec, Image: image } };
  const request = { id: old.id, version: read ?? old.meta.version, spec: { ...old.spec, TaskTemplate } };
  world.run(
    Promise.resolve(leaderOf(world)?.call('service.update', request)).then(() => {
      version = service(world)?.found.meta.version;
    }),
  );
  await world.until(() => (version === undefined ? 'the update is not taken' : undefined), 30_000);
  return version ?? 0;
}

/** Ids of the service's tasks whose containers run. */
function containers(world: World): readonly string[] {
  const view = world.leader()?.process?.store.view;
  return world.agents
    .flatMap(({ executor }) => [...executor.running()])
    .filter((id) => view?.get('task', id)?.serviceName === 'updated');
}

/**
 * What runs and is meant to go on is never more than wanted and surge; what runs is never less than
 * wanted without the lanes.
 */
function checkBounds(world: World, order: Order): void {
  const view = world.leader()?.process?.store.view;
  if (view === undefined) return;
  const running = containers(world);
  const wanted = running.filter((id) => view.get('task', id)?.desired === TaskState.running);
  const [least, most] =
    order === 'start-first' ? [replicas, replicas + parallelism] : [replicas - parallelism, replicas];
  if (running.length < least) world.fail(`only ${running.length} of ${replicas} run during the update`);
  if (wanted.length > most) world.fail(`${wanted.length} of ${replicas} run during the update`);
}

function crashLeader(world: World): void {
  const leader = world.leader();
  leader?.crash();
  world.clock.timer(5_000, () => leader !== undefined && world.run(leader.start()));
}

function isolateLeader(world: World): void {
  const leader = world.leader();
  for (const { name } of world.managers)
    if (leader !== undefined && name !== leader.name) world.network.split(leader.name, name);
  world.clock.timer(8_000, () => world.network.healAll());
}

const strikes = isAll ? 12 : 5;

/** From the first write to the last, evenly. */
function pointsOf(writes: number): readonly number[] {
  return Array.from({ length: strikes }, (_, at) => 1 + Math.round((at * (writes - 1)) / (strikes - 1)));
}

test.each<[string, Order, (world: World) => void, number]>([
  ['the leader loses power, stop-first', 'stop-first', crashLeader, 41],
  ['the leader loses power, start-first', 'start-first', crashLeader, 2],
  ['the leader is cut off from the other managers', 'stop-first', isolateLeader, 3],
])('an update completes, within its bounds, when at each of several points of it %s', async (_, order, fault, seed) => {
  // How many writes an update takes depends on the seed, so an undisturbed run counts them.
  const { writes } = await updated(seed, { order, at: Number.POSITIVE_INFINITY, fault });
  const points = pointsOf(writes);
  expect(new Set(points).size).toBe(strikes);
  const struck: number[] = [];
  for (const at of points) if ((await updated(seed, { order, at, fault })).hit) struck.push(at);
  expect(struck).toEqual(points);
});

test('updates one right after the other: each names a version that was read before the rollout wrote its steps', async () => {
  const world = new World(7);
  let names = 0;
  await world.script(async () => {
    await create(world, 'stop-first');
    let read = await begin(world);
    for (const image of ['app:3', 'app:4']) {
      const stands = () => service(world)?.found.meta.version ?? 0;
      await world.until(() => (stands() > read ? undefined : 'the update has written nothing'), 30_000);
      if (state(world) === 'updating') names += 1;
      read = await begin(world, image, read);
    }
    await world.until(() => {
      checkBounds(world, 'stop-first');
      return state(world) === 'completed' ? undefined : `the update is ${state(world)}`;
    }, updateLimitMs);
  });
  expect(names).toBe(2);
  const images = [...(service(world)?.tasks ?? [])].map((task) => task.spec.ContainerSpec.Image);
  expect(images).toEqual(Array(replicas).fill('app:4'));
});

function changeNode(world: World, host: string, change: Partial<NodeSpec>): void {
  const node = world.leader()?.process?.store.view.get('node', host);
  if (node === undefined) throw new Error(`no node ${host}`);
  const request = { id: host, version: node.meta.version, spec: { ...node.spec, ...change } };
  world.run(Promise.resolve(leaderOf(world)?.call('node.update', request)).then(() => {}));
}

/** Every step of every run checks that no two tasks of a slot run together (`doubles.ts`). */
test.each([1, 2])('updates and a drain keep to stop-first however long containers take (seed %i)', async (seed) => {
  const world = new World(seed);
  let longest = 0;
  await world.script(async () => {
    await create(world, 'stop-first');
    world.slowContainers = true;
    for (const image of ['app:2', 'app:3']) {
      await begin(world, image);
      await world.pass(70_000);
    }
    changeNode(world, 'a1', { Availability: 'drain' });
    const began = world.clock.monotonic();
    await world.until(() => (state(world) === 'completed' ? undefined : `the update is ${state(world)}`), 900_000);
    longest = world.clock.monotonic() - began;
    changeNode(world, 'a1', { Availability: 'active' });
    world.slowContainers = false;
  });
  expect(longest).toBeGreaterThan(100_000);
});

/**
 * Why no task of the service may stay: it stands on a node that its constraint or its reservation
 * rules out.
 */
function misplaced(world: World, isRuledOut: (host: string) => boolean): string | undefined {
  const view = world.leader()?.process?.store.view;
  const stray = containers(world).find((id) => isRuledOut(view?.get('task', id)?.nodeId ?? ''));
  return stray === undefined ? world.wrongService() : `${stray} has not moved`;
}

test.each([1, 2])('evictions keep to stop-first however long containers take (seed %i)', async (seed) => {
  const world = new World(seed);
  const gib = 1024 ** 3;
  const limitMs = 400_000;
  await world.script(async () => {
    await create(world, 'stop-first', {
      Placement: { Constraints: ['node.labels.busy != yes'] },
      Resources: { Reservations: { MemoryBytes: gib } },
    });
    world.slowContainers = true;
    changeNode(world, 'a1', { Labels: { busy: 'yes' } });
    world.agents.find(({ name }) => name === 'a2')?.resize(gib / 2);
    await world.until(() => misplaced(world, (host) => ['a1', 'a2'].includes(host)), limitMs);
    // Back and forth, faster than a container stops.
    for (const busy of ['no', 'yes', 'no']) {
      changeNode(world, 'a1', { Labels: { busy } });
      changeNode(world, 'a4', { Labels: { busy: busy === 'no' ? 'yes' : 'no' } });
      await world.pass(10_000);
    }
    await world.until(() => misplaced(world, (host) => ['a2', 'a4'].includes(host)), limitMs);
    for (const agent of world.agents) agent.resize();
    world.slowContainers = false;
  });
});
