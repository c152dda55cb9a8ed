import { describe, expect, test } from 'vitest';
import type { Task } from '../../model/objects.ts';
import type { ServiceSpec, TaskSpec } from '../../model/spec.ts';
import { TaskState } from '../../model/task-state.ts';
import { isOnNode, isWanted } from '../../tasks/task.ts';
import { nginx, obedient, rests, type World, worldOf } from '../orchestrator/testing/world.ts';

/** A node has 4. */
const cpus = (count: number, more: Partial<TaskSpec> = {}) =>
  nginx({ Resources: { Reservations: { NanoCPUs: count * 1e9 } }, ...more });
const on = (host: string) => ({ Placement: { Constraints: [`node.hostname==${host}`] } });
const mounting = (Source: string): Partial<TaskSpec> => ({
  ContainerSpec: { Image: 'db', Mounts: [{ Type: 'volume', Source, Target: '/data' }] },
});
const hostPort = { Ports: [{ Protocol: 'tcp', TargetPort: 80, PublishedPort: 80, PublishMode: 'host' }] } as const;
const placed = (world: World, id: string) => world.tasks(id).filter((task) => isWanted(task) && isOnNode(task));
const nodesOf = (world: World, id: string) =>
  placed(world, id)
    .map(({ nodeId }) => nodeId)
    .sort();

async function crash(world: World, id: string, times = 1): Promise<void> {
  for (let left = times; left > 0; left--) {
    await world.report(placed(world, id).at(-1)?.id ?? '', TaskState.failed);
    await world.advance(20_000);
  }
}

/** Two nodes with `db`, which workers fill. Further workers are pending. */
async function fullWorld(db: Partial<ServiceSpec>): Promise<World> {
  const world = await worldOf(2);
  await world.cluster(0);
  await world.spec('db', db);
  await world.service('worker', 5, cpus(2), db.EndpointSpec);
  return world;
}

const bound: Record<string, Partial<ServiceSpec>> = {
  'a volume': { TaskTemplate: cpus(2, mounting('data')) },
  'a constraint': { TaskTemplate: cpus(2, on('n2')) },
  'a global service': { TaskTemplate: cpus(2), Mode: { Global: {} } },
};
const shapes: Record<string, Partial<ServiceSpec>> = {
  ...bound,
  'a replica': { TaskTemplate: cpus(2) },
  'a host port': { EndpointSpec: hostPort },
  'a job': { TaskTemplate: cpus(2), Mode: { ReplicatedJob: {} } },
};

describe('a slot on a full node', () => {
  test.each(Object.entries(shapes))('keeps its room in a crash, also without a leader: %s', async (_, spec) => {
    const world = await fullWorld(spec);
    const before = nodesOf(world, 'db');
    await crash(world, 'db');
    expect(nodesOf(world, 'db')).toEqual(before);
    await world.stop();
    await crash(world, 'db');
    await world.start();
    await world.advance(60_000);
    expect(nodesOf(world, 'db')).toEqual(before);
    await rests(world, 60_000);
  });

  test('keeps it without history under a new leader, while its next task has to wait', async () => {
    const world = await fullWorld({ TaskTemplate: cpus(2) });
    const [nodeId = ''] = nodesOf(world, 'db');
    await world.node(nodeId, { Availability: 'pause' });
    await crash(world, 'db');
    expect(world.tasks('db').map(({ status }) => status.state)).toEqual([TaskState.pending]);
    await world.stop();
    await world.node(nodeId, { Availability: 'active' });
    await world.start();
    expect(nodesOf(world, 'db')).toEqual([nodeId]);
  });

  test('keeps it against a global task, and against a replica of its own service', async () => {
    const world = await worldOf(1);
    await world.service('db', 2, cpus(3));
    await world.service('one', 2, nginx({ Placement: { MaxReplicas: 1 } }));
    await world.spec('agent', { TaskTemplate: cpus(3), Mode: { Global: {} } });
    for (const id of ['db', 'one']) {
      await crash(world, id);
      expect(placed(world, id).map(({ slot }) => slot)).toEqual([1]);
    }
  });

  test('restarts while a neighbour waits for its slow predecessor', async () => {
    const world = await worldOf(1);
    await world.service('db', 1, cpus(2));
    await world.service('worker', 1, cpus(2));
    world.agent = (task: Task) => (isWanted(task) ? obedient(task) : undefined);
    await world.service('worker', 1, cpus(2, { ForceUpdate: 1 }));
    await world.service('late', 1, cpus(1));
    await crash(world, 'db');
    expect(world.tasks('worker').filter(isOnNode)).toHaveLength(2);
    expect(world.running('db')).toHaveLength(1);
    expect(placed(world, 'late')).toEqual([]);
  });

  test('keeps it through an update during its restart delay, and the rollback of one too large', async () => {
    const world = await fullWorld({ TaskTemplate: cpus(2, { RestartPolicy: { Delay: 3600e9 } }) });
    await crash(world, 'db');
    await world.service('db', 1, cpus(3));
    expect(placed(world, 'db')).toEqual([]);
    await world.rollback('db');
    expect(placed(world, 'db')).toHaveLength(1);
  });

  test('lends it to the migration that it waits for', async () => {
    const world = await fullWorld({ TaskTemplate: cpus(2, { RestartPolicy: { Delay: 3600e9 } }) });
    const [nodeId = ''] = nodesOf(world, 'db');
    await world.node(nodeId, { Availability: 'pause' });
    await crash(world, 'db');
    await world.spec('migrate', { TaskTemplate: cpus(2), Mode: { ReplicatedJob: {} } });
    await world.spec('db', { Labels: { 'tscluster.depends-on': 'migrate=service_completed_successfully' } });
    const next = { records: {}, at: world.clock.now(), after: [{ name: 'migrate', revision: 1 }] };
    await world.store.transact((tx) => tx.update('service', { ...tx.get('service', 'db'), next }));
    await world.node(nodeId, { Availability: 'active' });
    expect(nodesOf(world, 'migrate')).toEqual([nodeId]);
    await world.report(placed(world, 'migrate')[0]?.id ?? '', TaskState.complete);
    await world.advance(60_000);
    expect(nodesOf(world, 'db')).toEqual([nodeId]);
  });

  test.each(Object.entries(bound))('keeps it in a crash loop if it is bound by %s', async (_, spec) => {
    const world = await fullWorld(spec);
    const before = nodesOf(world, 'db');
    await crash(world, 'db', 5);
    expect(nodesOf(world, 'db')).toEqual(before);
  });

  test('gives it up in a crash loop if it is not bound', async () => {
    const world = await fullWorld({ TaskTemplate: cpus(2) });
    await crash(world, 'db', 2);
    expect(placed(world, 'worker')).toHaveLength(3);
    await crash(world, 'db');
    expect(placed(world, 'worker')).toHaveLength(4);
  });

  test('gives it up with its last attempt', async () => {
    const world = await fullWorld({ TaskTemplate: cpus(2, { ...on('n1'), RestartPolicy: { MaxAttempts: 1 } }) });
    await crash(world, 'db', 2);
    expect(placed(world, 'worker')).toHaveLength(4);
  });

  test.each<[string, (world: World) => Promise<void>]>([
    ['scaled away', (world) => world.service('db', 0, cpus(2))],
    ['removed', (world) => world.removeService('db')],
    ['placed elsewhere', (world) => world.node('n2')],
    ['kept from the node', (world) => world.service('db', 1, cpus(2, on('n9')))],
  ])('gives it up when it is %s', async (_, act) => {
    const world = await worldOf(1);
    await world.service('db', 1, cpus(2));
    await world.service('worker', 2, cpus(2, on('n1')));
    await world.node('n1', { Availability: 'pause' });
    await crash(world, 'db');
    await act(world);
    await world.node('n1', { Availability: 'active' });
    expect(placed(world, 'worker')).toHaveLength(2);
  });

  test('does not block another for ever when their node has shrunk', async () => {
    const world = await worldOf(1);
    for (const id of ['a', 'b']) await world.service(id, 1, cpus(2));
    await world.node('n1', { Availability: 'pause' });
    for (const id of ['a', 'b']) await crash(world, id);
    await world.node('n1', { Availability: 'active', resources: { NanoCPUs: 3e9 } });
    expect([...placed(world, 'a'), ...placed(world, 'b')]).toHaveLength(1);
  });
});

describe('tasks with one possible node', () => {
  test('all return when drained nodes are activated one by one', async () => {
    const world = await worldOf(3);
    await world.spec('agent', { TaskTemplate: cpus(1), Mode: { Global: {} } });
    await world.service('queue', 1, cpus(2, on('n2')));
    await world.service('app', 7, cpus(1));
    for (const Availability of ['drain', 'active'] as const) {
      for (const id of ['n1', 'n2', 'n3']) await world.node(id, { Availability });
      await world.advance(600_000);
    }
    expect(['agent', 'queue', 'app'].map((id) => world.running(id).length)).toEqual([3, 1, 7]);
  });

  test('come before older ones on a new node, the global one first', async () => {
    const world = await worldOf(1);
    await world.service('app', 9, cpus(1));
    await world.service('queue', 4, cpus(1, on('n2')));
    await world.spec('agent', { TaskTemplate: cpus(1), Mode: { Global: {} } });
    await world.node('n2');
    expect(nodesOf(world, 'agent')).toEqual(['n2']);
    expect(nodesOf(world, 'queue')).toEqual(['n2', 'n2', 'n2']);
    expect(nodesOf(world, 'app')).toEqual(['n1', 'n1', 'n1', 'n1']);
  });

  test('keep no room idle that is too small for them', async () => {
    const world = await worldOf(1);
    await world.service('app', 1, cpus(1));
    await world.spec('agent', { TaskTemplate: cpus(4), Mode: { Global: {} } });
    await world.service('app', 4, cpus(1));
    expect(world.running('app')).toHaveLength(4);
  });
});

test.each([[['host']], [['zone', 'host']]])(
  'single replicas that spread over %s share the nodes evenly',
  async (keys) => {
    const world = await worldOf(0);
    for (const host of ['n1', 'n2', 'n3'])
      await world.node(host, { Labels: { host, zone: host === 'n1' ? 'a' : 'b' } });
    const Preferences = keys.map((key) => ({ Spread: { SpreadDescriptor: `node.labels.${key}` } }));
    for (let at = 0; at < 6; at++) await world.service(`s${at}`, 1, nginx({ Placement: { Preferences } }));
    expect(
      world
        .tasks()
        .map(({ nodeId }) => nodeId)
        .sort(),
    ).toEqual(['n1', 'n1', 'n2', 'n2', 'n3', 'n3']);
  },
);
