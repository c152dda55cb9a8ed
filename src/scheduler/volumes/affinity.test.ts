/** Tasks return to the node with their data, as the leader's loops carry it out. */
import { describe, expect, test } from 'vitest';
import { nginx, World, worldOf } from '../../manager/orchestrator/testing/world.ts';
import type { Node, Service } from '../../model/objects.ts';
import type { Labels, Mount } from '../../model/spec.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ReportedVolume } from '../../model/volumes/volume.ts';
import { explainService } from '../../problems/explain.ts';
import { forecast } from '../forecast.ts';

const volume = (Source: string, VolumeOptions?: Mount['VolumeOptions']): Mount => ({
  Type: 'volume',
  Source,
  Target: '/d',
  ...(VolumeOptions && { VolumeOptions }),
});
const db = (mount: Mount = volume('data'), image?: string) => {
  const { ContainerSpec, ...rest } = nginx({}, image);
  return { ...rest, ContainerSpec: { ...ContainerSpec, Mounts: [mount] } };
};
const patient: Labels = { 'tscluster.failover-delay': '10m' };

/** What the node reports of its volumes. */
async function keeps(world: World, id: string, ...volumes: readonly ReportedVolume[]): Promise<void> {
  await world.store.transact((tx) => {
    const node = tx.get('node', id);
    if (node !== undefined) tx.update('node', { ...node, volumes });
  });
  await world.settle();
}
const nodesOf = (world: World, id = 'db') => world.running(id).map(({ nodeId }) => nodeId);
const why = (world: World, id = 'db') =>
  explainService(world.store.view, world.get(id) as Service, world.clock.time).Tasks[0];

/** A node that would never be chosen for its own sake. */
async function busyNode(world: World, id: string): Promise<void> {
  const Placement = { Constraints: [`node.hostname==${id}`] };
  await world.service('busy', 5, nginx({ Placement }));
}

describe('a service of one replica with a local volume', () => {
  test('stays on its node when its task fails, is updated, and after it was scaled to nothing', async () => {
    const world = await worldOf(3);
    await world.service('db', 1, db());
    const [home = ''] = nodesOf(world);
    await busyNode(world, home);
    await world.report(world.running('db')[0]?.id ?? '', TaskState.failed);
    await world.advance(60_000);
    expect(nodesOf(world)).toEqual([home]);
    await world.service('db', 1, db(volume('data'), 'nginx:2'));
    await world.advance(60_000);
    expect(nodesOf(world)).toEqual([home]);
    expect(why(world)?.Placement).toMatch(/^its volume "data" is here; /);
    await keeps(world, home, { name: 'data', usedBy: 'db.1', usedAt: 5 });
    await world.service('db', 0, db());
    await world.service('db', 1, db());
    expect(nodesOf(world)).toEqual([home]);
  });

  test('adopts the folder of the highest generation, whenever the others were used', async () => {
    const world = await worldOf(3);
    await keeps(world, 'n2', { name: 'data', usedBy: 'old.1', usedAt: 6, stamp: { lineage: '', generation: 2 } });
    await keeps(world, 'n1', { name: 'data', usedBy: 'old.1', usedAt: 7, stamp: { lineage: '', generation: 1 } });
    await busyNode(world, 'n2');
    const spec = { Name: 'db', Labels: {}, TaskTemplate: db(), Mode: { Replicated: { Replicas: 1 } } };
    expect(forecast(world.store.view, { spec, now: world.clock.time }).Created).toMatchObject([{ Hostname: 'n2' }]);
    await world.service('db', 1, db());
    expect(nodesOf(world)).toEqual(['n2']);
  });

  test('waits for its node as long as its failover delay says, and then goes on without its data', async () => {
    const world = await worldOf(2);
    await keeps(world, 'n2', { name: 'data', usedBy: 'db.1', usedAt: 7 });
    await world.node('n2', { state: 'down' });
    await keeps(world, 'n2', { name: 'data', usedBy: 'db.1', usedAt: 7 });
    await world.spec('db', { TaskTemplate: db(), Labels: patient });
    expect(why(world)).toMatchObject({
      WaitsFor:
        'a node: waiting for node n2, which has its volume "data" (it is down); to keep all data, start node n2; to start it empty instead: tscluster task move --without-data db.1',
      Outline: {
        summary: 'a node: waiting for node n2, which has its volume "data" (it is down)',
        ways: [
          { text: 'to keep all data, start node n2', steps: [{ on: 'n2', run: 'systemctl start tscluster' }] },
          { steps: [{ run: 'tscluster task move --without-data db.1' }], losesData: true },
        ],
      },
      Until: world.clock.time + 600_000,
    });
    await world.advance(599_000);
    expect(nodesOf(world)).toEqual([]);
    await world.advance(2_000);
    expect(nodesOf(world)).toEqual(['n1']);
    expect(why(world)?.Placement).toContain('moved without its data: volume "data" was last used on node n2');
  });

  test.each([
    ['returns when there is room', 0, 'n2', []],
    [
      'then moves and says so',
      1,
      'n1',
      ['db.1 moved without its data: volume "data" was last used on node n2', expect.stringContaining('another copy')],
    ],
  ])('with a failover delay waits five minutes for a full node, and %s', async (_, Replicas, node, Findings) => {
    const world = await worldOf(2);
    await keeps(world, 'n2', { name: 'data', usedBy: 'db.1', usedAt: 7 });
    const EndpointSpec = {
      Ports: [{ Protocol: 'tcp', TargetPort: 80, PublishedPort: 80, PublishMode: 'host' }],
    } as const;
    const other = { TaskTemplate: nginx({ Placement: { Constraints: ['node.hostname==n2'] } }), EndpointSpec };
    await world.spec('other', other);
    await world.spec('db', { TaskTemplate: db(), EndpointSpec, Labels: { 'tscluster.failover-delay': '0s' } });
    await world.advance(290_000);
    expect(nodesOf(world)).toEqual([]);
    await world.spec('other', { ...other, Mode: { Replicated: { Replicas } } });
    await world.advance(20_000);
    expect(nodesOf(world)).toEqual([node]);
    expect(explainService(world.store.view, world.get('db') as Service, world.clock.time)).toMatchObject({
      Findings: Findings.toReversed(),
    });
  });

  test('goes home as soon as its node is back', async () => {
    const world = await worldOf(2);
    await keeps(world, 'n2', { name: 'data', usedBy: 'db.1', usedAt: 7 });
    const becomes = async (state: Node['status']['state']) => {
      await world.store.transact((tx) => {
        const node = tx.get('node', 'n2');
        if (node !== undefined) tx.update('node', { ...node, status: { ...node.status, state } });
      });
      await world.settle();
    };
    await becomes('disconnected');
    // Its daemon restarts: without a delay, too.
    await world.spec('db', { TaskTemplate: db() });
    expect(nodesOf(world)).toEqual([]);
    await becomes('ready');
    expect(nodesOf(world)).toEqual(['n2']);
  });

  test('keeps its data when a start-first update has no room beside the old task', async () => {
    const world = await worldOf(2);
    const Ports = [{ Protocol: 'tcp', TargetPort: 80, PublishedPort: 80, PublishMode: 'host' }] as const;
    const deploy = async (image: string, Order: 'start-first' | 'stop-first', ForceUpdate = 0) => {
      const TaskTemplate = { ...db(volume('data'), image), ForceUpdate };
      await world.spec('db', { TaskTemplate, EndpointSpec: { Ports }, UpdateConfig: { Parallelism: 1, Order } });
      await world.advance(60_000);
      return world.running('db').map(({ nodeId, spec }) => [nodeId, spec.ContainerSpec.Image]);
    };
    await deploy('db:1', 'start-first');
    const [home] = nodesOf(world);
    expect(await deploy('db:2', 'start-first')).toEqual([[home, 'db:1']]);
    const errors = [...world.store.view.list('task')].map(({ status }) => status.err);
    expect(errors.join()).toContain('--force --update-order stop-first');
    expect(await deploy('db:2', 'stop-first', 1)).toEqual([[home, 'db:2']]);
  });

  test.each<[string, Mount, Labels]>([
    [
      'a volume that every node can mount',
      volume('data', { DriverConfig: { Options: { type: 'nfs', device: 'nas:/x' } } }),
      {},
    ],
    ['tscluster.sticky=false', volume('data'), { 'tscluster.sticky': 'false' }],
    ['a volume without a name', volume(''), {}],
  ])('goes anywhere with %s', async (_, mount, Labels) => {
    const world = await worldOf(2);
    await keeps(world, 'n1', { name: 'data', usedBy: 'db.1', usedAt: 7 });
    await busyNode(world, 'n1');
    await world.spec('db', { TaskTemplate: db(mount), Labels });
    expect(nodesOf(world)).toEqual(['n2']);
  });
});

describe('a service of several replicas', () => {
  test.each(['data', 'data-{{.Task.Slot}}'])('volume N belongs to slot N: %s', async (source) => {
    const world = await worldOf(0);
    for (const slot of [1, 2, 3]) {
      await world.node(`n${4 - slot}`);
      await world.service('db', slot, db(volume(source)));
    }
    await world.removeService('db');
    await world.advance(600_000);
    await world.service('db', 3, db(volume(source)));
    const nodeBySlot = world.running('db').map(({ slot, nodeId }) => [slot, nodeId]);
    expect(Object.fromEntries(nodeBySlot)).toEqual({ 1: 'n3', 2: 'n2', 3: 'n1' });
  });

  test('spreads where no slot has data yet, though a node has a volume of that name', async () => {
    const world = await worldOf(3);
    await keeps(world, 'n1', { name: 'data', usedBy: 'seed.1', usedAt: 1 });
    await world.service('db', 3, db());
    expect(nodesOf(world).toSorted()).toEqual(['n1', 'n2', 'n3']);
  });
});
