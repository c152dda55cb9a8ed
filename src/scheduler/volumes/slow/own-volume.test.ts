/** A task waits for the node with its own volume, until its owner decides otherwise. */

import { describe, expect, test } from 'vitest';
import { silentLog } from '../../../lib/log.ts';
import { seededRandom } from '../../../lib/random.ts';
import { createControlApi } from '../../../manager/controlapi/index.ts';
import { moveTask } from '../../../manager/controlapi/volumes/task-move.ts';
import { nginx, obedient, rests, World, worldOf } from '../../../manager/orchestrator/testing/world.ts';
import { decideMove, listForgottenMoves } from '../../../manager/volumes/decide.ts';
import { applyReport } from '../../../manager/writes/claims.ts';
import { updateClaimsAfterMove } from '../../../manager/writes/moves.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import { TaskState } from '../../../model/task-state.ts';
import type { ReportedVolume } from '../../../model/volumes/volume.ts';
import { explainService } from '../../../problems/explain.ts';
import { dataNotes } from '../../../problems/testing/data-notes.ts';
import { getCopy, hasFiles } from '../../../volumes/claims.ts';
import { giveUpMove } from '../../../volumes/moves.ts';
import { ownsVolume } from '../../../volumes/ownership.ts';
import { forecast } from '../../forecast.ts';

const day = 24 * 3600_000;
const db = (Source = 'data', more = {}, Image = 'db:1') => ({
  ContainerSpec: { Image, Mounts: [{ Type: 'volume', Source, Target: '/d' }] as const },
  ...more,
});
const specOf = (change: Partial<ServiceSpec> = {}) => ({
  Name: 'db',
  Labels: {},
  TaskTemplate: db(),
  Mode: { Replicated: { Replicas: 1 } },
  ...change,
});
const replicas = (Replicas: number) => ({ Mode: { Replicated: { Replicas } } });
const unused = () => expect.fail();
const keys = { makeJoinToken: unused, makeUnlockKey: unused, signAccess: unused, changeRoot: unused };
const control = ({ store }: World) => createControlApi({ store, random: seededRandom(1), log: silentLog, ...keys });
const nodesOf = (world: World, id = 'db') => world.running(id).map(({ nodeId }) => nodeId);
const notes = (world: World) => dataNotes(world.store.view, world.get('db') ?? expect.fail());

/** What the node reports. */
async function reports(world: World, id: string, volumes: readonly ReportedVolume[]) {
  await world.store.transact((tx) => applyReport(tx, id, volumes));
  await world.settle();
}

const keeps = (world: World, id: string, usedBy = 'db.1', usedAt = 1) =>
  reports(world, id, usedBy === '' ? [] : [{ name: 'data', usedBy, usedAt }]);

/** `db` runs on n1, which has reported no volumes yet. */
async function running(change: Partial<ServiceSpec> = {}, others = ['n2']) {
  const world = await worldOf(1);
  await world.spec('db', specOf(change));
  for (const id of others) await world.node(id);
  return world;
}

async function move(world: World, to: { node?: string; withoutData?: boolean }, task = 'db.1') {
  const { hostname } = await control(world).call('task.move', { task, withoutData: false, ...to });
  await world.settle();
  return hostname;
}

test.each<[string, Partial<ServiceSpec>, boolean]>([
  ['one replica', {}, true],
  ['a job that runs once', { Mode: { ReplicatedJob: {} } }, true],
  ['a name for each slot', { ...replicas(3), TaskTemplate: db('d{{.Task.Slot}}') }, true],
  ['one name for all replicas', replicas(3), false],
  ['a name for each task', { TaskTemplate: db('d{{.Task.ID}}') }, false],
  ['a name for each node', { TaskTemplate: db('d{{.Node.ID}}') }, false],
  ['no name', { TaskTemplate: db('') }, false],
  ['a global service', { Mode: { Global: {} } }, false],
  ['x-sticky: false', { Labels: { 'tscluster.sticky': 'false' } }, false],
])("whether a volume is a task's own: %s", (_, change, isOwn) => {
  expect(ownsVolume(new World().store.view, specOf(change))).toBe(isOwn);
});

describe('a task with its own volume', () => {
  test('waits for a silent node for days, and goes on in its container', async () => {
    const world = await running();
    const [task] = world.running('db');
    await world.node('n1', { state: 'down' });
    await world.advance(3 * day);
    const wait =
      'db.1 is waiting for node n1, which has its volume "data" (it is down); to keep all data, start node n1; to start it empty instead: tscluster task move --without-data db.1';
    expect(explainService(world.store.view, world.get('db') ?? expect.fail(), 0).Findings).toContain(wait);
    await world.node('n1');
    expect(world.tasks('db').filter(({ nodeId }) => nodeId !== '')).toEqual([task]);
    expect(notes(world)).toEqual({ waits: [], copies: [] });
  });

  test.each([
    ['drained', { Availability: 'drain' }, { Availability: 'active' }],
    ['paused', { Availability: 'pause' }, { Availability: 'active' }],
    ['down', { state: 'down' }, {}],
    ['insufficient resources', { resources: { MemoryBytes: 1 } }, { resources: { MemoryBytes: 8e9 } }],
    ["constraint 'node.labels.disk!=no'", { Labels: { disk: 'no' } }, { Labels: {} }],
  ] as const)('waits after a failure and an update while its node says: %s', async (why, fault, cure) => {
    const needs = {
      Resources: { Reservations: { MemoryBytes: 1e9 } },
      Placement: { Constraints: ['node.labels.disk!=no'] },
    };
    const world = await running({ TaskTemplate: db('data', needs) });
    await world.cluster(1);
    await keeps(world, 'n1');
    const [task] = world.running('db');
    await world.node('n1', fault);
    await keeps(world, 'n1');
    await world.report(task?.id ?? '', TaskState.failed);
    // Only the tasks of a node that is down meet a limit after a day.
    const longMs = why === 'down' ? day : day / 24;
    await world.advance(longMs);
    await world.spec('db', { TaskTemplate: db('data', needs, 'db:2') });
    await rests(world, 0);
    await world.start();
    await world.advance(longMs);
    expect(nodesOf(world)).toEqual([]);
    expect(notes(world).waits).toEqual([expect.stringContaining(why)]);
    await world.store.transact((tx) => {
      const node = tx.get('node', 'n1') ?? expect.fail();
      const { resources = node.description?.resources ?? {}, ...spec } = { resources: undefined, ...cure };
      const description = { ...(node.description ?? expect.fail()), resources };
      tx.update('node', {
        ...node,
        description,
        spec: { ...node.spec, ...spec },
        status: { ...node.status, state: 'ready' },
      });
    });
    await world.advance(60_000);
    expect(world.running('db')).toMatchObject([{ nodeId: 'n1', spec: { ContainerSpec: { Image: 'db:2' } } }]);
  });

  test('stops in a drain and starts there again, also as one of several replicas', async () => {
    const world = await running({ ...replicas(2), TaskTemplate: db('d{{.Task.Slot}}') });
    await world.node('n1', { Availability: 'drain' });
    await world.advance(day);
    expect(nodesOf(world)).toEqual([]);
    await world.node('n1', { Availability: 'active' });
    expect(nodesOf(world)).toEqual(['n1', 'n1']);
  });

  test('goes on after a silence of its node, though an update that failed has left it outdated', async () => {
    const world = await running();
    const [task] = world.running('db');
    world.agent = (one) => (one.spec.ContainerSpec.Image === 'db:2' ? TaskState.rejected : obedient(one));
    await world.spec('db', { TaskTemplate: db('data', {}, 'db:2') });
    await world.advance(60_000);
    await world.node('n1', { state: 'down' });
    await world.advance(60_000);
    await world.node('n1');
    expect(world.running('db')).toEqual([task]);
  });

  test('starts elsewhere with the release of an update that has waited while its node was down', async () => {
    const world = await running({ Labels: { 'tscluster.failover-delay': '1h' } });
    world.agent = (one) => (one.spec.ContainerSpec.Image === 'db:2' ? undefined : obedient(one));
    await world.spec('db', { TaskTemplate: db('data', {}, 'db:2') });
    await world.node('n1', { state: 'down' });
    await world.advance(6_000);
    expect(world.get('db').updateStatus.state).toBe('updating');
    world.agent = obedient;
    await move(world, { withoutData: true });
    await world.advance(600_000);
    const made = world.tasks('db').filter(({ nodeId }) => nodeId === 'n2');
    expect(made).toMatchObject([{ status: { state: TaskState.running }, spec: { ContainerSpec: { Image: 'db:2' } } }]);
  });

  test('is told to activate the node of its other volume, before it starts without a missing one', async () => {
    const Mounts = ['data', 'wal'].map((Source) => ({ Type: 'volume', Source, Target: `/${Source}` }));
    const world = await running({ TaskTemplate: { ContainerSpec: { Image: 'db:1', Mounts } } });
    await reports(world, 'n1', [{ name: 'data' }, { name: 'wal' }]);
    await world.node('n1', { Availability: 'drain' });
    await reports(world, 'n1', [{ name: 'data' }]);
    await world.report(world.running('db')[0].id, TaskState.failed);
    await world.advance(10_000);
    await expect(move(world, { withoutData: true })).rejects.toThrow('node update --availability active n1');
    await world.node('n1', { Availability: 'active' });
    expect(await move(world, { withoutData: true })).toBe('n1');
  });

  test('waits instead of failing, if a further volume has the name of a partial copy on its node', async () => {
    const world = await running();
    await reports(world, 'n1', [{ name: 'data' }, { name: 'wal', mark: { state: 'partial', moveId: 'm' } }]);
    const Mounts = ['data', 'wal'].map((Source) => ({ Type: 'volume', Source, Target: `/${Source}` }));
    await world.spec('db', { TaskTemplate: { ContainerSpec: { Image: 'db:2', Mounts } } });
    expect(notes(world).waits).toEqual([expect.stringContaining('tscluster volume rm --node n1 wal')]);
    await reports(world, 'n1', [{ name: 'data' }]);
    expect(world.running('db')).toMatchObject([{ nodeId: 'n1', spec: { ContainerSpec: { Image: 'db:2' } } }]);
  });

  test('is told how to make room for an empty start, if moves have left a copy on each node', async () => {
    const world = await running();
    await reports(world, 'n2', [{ name: 'data', mark: { state: 'old', moveId: 'm' } }]);
    await world.node('n1', { state: 'down' });
    await expect(move(world, { withoutData: true })).rejects.toThrow('tscluster volume rm --node n2 data');
    await world.node('n3', { Availability: 'drain' });
    await expect(move(world, { withoutData: true })).rejects.toThrow('tscluster volume rm --node n2 data');
  });

  test.each([
    [-1, false],
    [0, false],
    [1, true],
  ])('has files on the marked source of a failed move that is %i generations ahead: %s', async (lead, has) => {
    const world = await running();
    const { view } = world.store;
    const { stamp } = view.get('node', 'n1').claims[0];
    const failed = { id: 'm', volumes: ['data'], from: 'n2', to: 'n1', slots: [], phase: 'failed' };
    await reports(world, 'n1', [{ name: 'data', stamp }]);
    await world.store.transact((tx) => tx.create('move', failed));
    const mark = { state: 'old', moveId: 'm' };
    await reports(world, 'n2', [{ name: 'data', mark, stamp: { ...stamp, generation: stamp.generation + lead } }]);
    expect(hasFiles(view, getCopy(view, view.get('node', 'n2'), 'data'))).toBe(has);
  });

  test('gets its copy back after a recovered move was given up, which the nodes had taken further', async () => {
    const world = await running();
    const copying = { id: 'm', volumes: ['data'], from: 'n1', to: 'n2', slots: [], phase: 'copying' };
    await world.store.transact((tx) => tx.create('move', giveUpMove({ ...copying, isRecovered: true }, 'cancelled')));
    await reports(world, 'n1', [{ name: 'data', mark: { state: 'old', moveId: 'm' } }]);
    await reports(world, 'n2', [{ name: 'data', mark: { state: 'partial', moveId: 'm' } }]);
    const { view } = world.store;
    expect(listForgottenMoves(view, view.get('node', 'n2'))).toMatchObject([{ id: 'm', phase: 'undoing' }]);
  });

  test('gets its copy back whose disk was away while a recovered move of two volumes ended', async () => {
    const world = await running();
    const { store } = world;
    const marked = (state) => [{ name: 'data', mark: { state, moveId: 'm' } }];
    const move = { id: 'm', volumes: ['data', 'wal'], from: 'n1', to: 'n2', slots: [], phase: 'verifying' };
    await reports(world, 'n1', []);
    await reports(world, 'n2', marked('partial'));
    const ended = decideMove(store.view, { ...move, isRecovered: true }, undefined, 0).move;
    await store.transact((tx) => tx.create('move', ended));
    await reports(world, 'n1', marked('old'));
    expect(listForgottenMoves(store.view, store.view.get('node', 'n2'))).toMatchObject([
      { id: 'm', volumes: ['data'], phase: 'undoing' },
    ]);
  });

  test('follows a later copy that its node reports just as a move ends', async () => {
    const world = await running({}, ['n2', 'n3']);
    const { store } = world;
    const { stamp } = store.view.get('node', 'n1').claims[0];
    const later = { name: 'data', stamp: { ...stamp, generation: stamp.generation + 1 } };
    await world.stop();
    const undoing = { id: 'm', volumes: ['data'], from: 'n2', to: 'n3', slots: [], phase: 'undoing' };
    await store.transact((tx) => tx.create('move', undoing));
    // As with Raft, neither transaction sees the other.
    store.setProposer({
      async propose(changes, now) {
        await Promise.resolve();
        const version = store.view.version + 1;
        return { version, applied: store.apply(version, store.encode(changes, now)) };
      },
    });
    await Promise.all([
      store.transact((tx) => {
        const failed = { ...tx.get('move', 'm'), phase: 'failed' };
        tx.update('move', failed);
        updateClaimsAfterMove(tx, failed);
      }),
      store.transact((tx) => applyReport(tx, 'n2', [later])),
    ]);
    expect(store.view.get('node', 'n2').claims).toMatchObject([{ volume: 'data', slots: ['db.1'] }]);
  });

  test('does not start beside the task that an update replaced while the node was silent', async () => {
    const world = await running();
    await world.node('n1', { state: 'down' });
    await world.spec('db', { TaskTemplate: db('data', {}, 'db:2') });
    world.agent = (task) => (task.desired >= TaskState.shutdown ? undefined : obedient(task));
    await world.node('n1');
    expect(nodesOf(world)).toEqual([]);
    world.agent = obedient;
    await world.settle();
    expect(nodesOf(world)).toEqual(['n1']);
  });

  test('finds its node after it was scaled to nothing, before the node has reported the volume', async () => {
    const world = await running();
    await world.service('busy', 3, nginx({ Placement: { Constraints: ['node.hostname==n1'] } }));
    await world.spec('db', replicas(0));
    await world.spec('db', replicas(1));
    expect(nodesOf(world)).toEqual(['n1']);
  });

  test('waits without a task history for a node that has not reported the volume', async () => {
    const world = await running();
    await world.cluster(0);
    await world.node('n1', { Availability: 'drain' });
    await world.advance(day);
    await world.node('n3');
    expect(nodesOf(world)).toEqual([]);
  });

  test.each(['data', 'd{{.Task.Slot}}'])('outlasts a second replica, though it is restarting: %s', async (name) => {
    const world = await running({ TaskTemplate: db(name) });
    const [first] = world.running('db');
    await world.spec('db', replicas(2));
    await world.report(first?.id ?? '', TaskState.failed);
    await world.spec('db', replicas(1));
    await world.advance(day);
    expect(world.running('db')).toMatchObject([{ slot: 1, nodeId: 'n1' }]);
  });

  test('is warned of the copy that a second replica left', async () => {
    const world = await running();
    await keeps(world, 'n2', 'db.2');
    expect(notes(world).copies).toEqual([expect.stringContaining('node n2 has another copy')]);
  });

  test('is not told to delete the copy on a host that has joined again', async () => {
    const world = await running();
    await world.store.transact((tx) =>
      tx.update('node', { ...tx.get('node', 'n2'), description: tx.get('node', 'n1').description }),
    );
    await keeps(world, 'n2');
    expect(notes(world).copies).toEqual([expect.stringMatching(/^(?!.*volume rm).*two nodes named n1/)]);
  });

  test.each([
    ['/var/lib/postgresql/data/', 1],
    ['/var//lib/mysql', 1],
    ['/var/lib/mysql-files', 2],
  ])('at %s has at most %i containers in a start-first update and rollback', async (Target, expected) => {
    const template = (Image: string) => ({
      ContainerSpec: { Image, Mounts: [{ Type: 'volume', Source: 'data', Target }] },
    });
    const config = { Parallelism: 1, Order: 'start-first' };
    const world = await running({ TaskTemplate: template('db:1'), UpdateConfig: config, RollbackConfig: config });
    let most = 0;
    world.check = () =>
      (most = Math.max(most, world.tasks().filter(({ status }) => status.state === TaskState.running).length));
    await world.spec('db', { TaskTemplate: template('db:2') });
    await world.advance(60_000);
    expect(world.running('db')).toMatchObject([{ spec: template('db:2') }]);
    await world.rollback('db');
    await world.advance(60_000);
    expect(most).toBe(expected);
  });

  test('is not pinned to a node that rejected it before there was a folder', async () => {
    const world = await worldOf(1);
    world.agent = (task) => (task.nodeId === 'n1' ? TaskState.rejected : obedient(task));
    await world.spec('db', specOf());
    await world.node('n2');
    await world.advance(600_000);
    expect(nodesOf(world)).toEqual(['n2']);
    expect(world.store.view.get('node', 'n1')?.claims).toBeUndefined();
  });

  test('finds its files on a host that joins again after its removal', async () => {
    const world = await running();
    await world.cluster(5);
    const [{ stamp }] = world.store.view.get('node', 'n1').claims;
    await world.spec('db', replicas(0));
    await control(world).call('node.remove', { id: 'n1', force: true });
    expect(world.store.view.cluster()?.lostClaims).toMatchObject([{ volume: 'data', hostname: 'n1' }]);
    await world.node('n3');
    await reports(world, 'n3', [{ name: 'data', usedBy: '', usedAt: 0, stamp }]);
    await world.spec('db', replicas(1));
    expect(world.running('db').map(({ nodeId, dataWarning }) => [nodeId, dataWarning])).toEqual([['n3', undefined]]);
    expect(world.store.view.cluster()?.lostClaims).toEqual([]);
  });

  test('is not taken by a disk of another cluster, whatever its generation', async () => {
    const world = await running();
    const tasks = world.running('db');
    await reports(world, 'n2', [
      { name: 'data', usedBy: 'db.1', usedAt: 9, stamp: { lineage: 'other', generation: 99 } },
    ]);
    expect(world.running('db')).toEqual(tasks);
  });

  test('is forecast to stay on its node in an update', async () => {
    const world = await running();
    const spec = specOf({ TaskTemplate: db('data', {}, 'db:2') });
    const { Created } = forecast(world.store.view, { spec, service: world.get('db'), now: world.clock.now() });
    expect(Created).toMatchObject([{ Hostname: 'n1', Err: '' }]);
  });

  test('finds its copy after a backup service has mounted the name on every node', async () => {
    const world = await running({}, ['n0']);
    await keeps(world, 'n1');
    await world.removeService('db');
    await world.spec('save', { TaskTemplate: db(), Mode: { Global: {} } });
    await keeps(world, 'n0', 'save.n0', 3);
    await world.spec('renamed', { TaskTemplate: db() });
    expect(nodesOf(world, 'renamed')).toEqual(['n1']);
  });

  test('does not make a second volume empty whose files cannot come to its node', async () => {
    const world = await running();
    await keeps(world, 'n1');
    await reports(world, 'n2', [{ name: 'dumps', usedBy: '', usedAt: 2 }]);
    const Mounts = ['dumps', 'data'].map((Source) => ({ Type: 'volume', Source, Target: `/${Source}` }) as const);
    await world.spec('db', { TaskTemplate: { ContainerSpec: { Image: 'db:2', Mounts } } });
    expect(world.running('db')).toMatchObject([{ nodeId: 'n1', spec: db() }]);
    expect(notes(world).waits).toEqual([expect.stringContaining('"dumps" (but its volume "data" is on node n1)')]);
    // Each of the two could move, so the user needs both reasons.
    expect(notes(world).waits[0]).toMatch(/cannot move: node n2 .*; node n1 /);
  });

  test.each(['db', 'renamed'])('does not start beside the task of a removed service, as %s', async (Name) => {
    const world = await running();
    await keeps(world, 'n1');
    world.agent = (task) => (task.desired >= TaskState.shutdown ? undefined : obedient(task));
    await world.removeService('db');
    const { id } = await control(world).call('service.create', { spec: specOf({ Name }) });
    await world.settle();
    expect(nodesOf(world, id)).toEqual([]);
    world.agent = obedient;
    await world.settle();
    expect(nodesOf(world, id)).toEqual(['n1']);
  });

  test('does not wait for the volume of a service that its constraints keep apart', async () => {
    const world = await worldOf(2);
    await world.spec('other', { TaskTemplate: db('data', { Placement: { Constraints: ['node.hostname==n1'] } }) });
    await keeps(world, 'n1', 'other.1');
    await world.spec('db', { TaskTemplate: db('data', { Placement: { Constraints: ['node.hostname==n2'] } }) });
    expect(nodesOf(world)).toEqual(['n2']);
  });

  test.each([
    ['it is no longer sticky', (world: World) => world.spec('db', { Labels: { 'tscluster.sticky': 'false' } })],
    ['it gets a failover delay', (world: World) => world.spec('db', { Labels: { 'tscluster.failover-delay': '0s' } })],
  ])('stops waiting when %s', async (_, release) => {
    const world = await running();
    await world.node('n1', { state: 'down' });
    await release(world);
    expect(nodesOf(world)).toContain('n2');
  });

  test.each([
    ['a user gives it up', (world: World) => control(world).call('task.move', { task: 'db.1', withoutData: true })],
    ['it is no longer sticky', (world: World) => world.spec('db', { Labels: { 'tscluster.sticky': 'false' } })],
    ['it gets a failover delay', (world: World) => world.spec('db', { Labels: { 'tscluster.failover-delay': '1h' } })],
  ])('waits for the volume of a removed node, which has no backup, until %s', async (_, release) => {
    const world = await running();
    await world.cluster(5);
    await control(world).call('node.remove', { id: 'n1', force: true });
    await world.advance(600_000);
    expect([nodesOf(world), notes(world).waits]).toEqual([[], [expect.stringContaining('which no node has')]]);
    await release(world);
    await world.advance(1_000);
    expect(nodesOf(world)).toEqual(['n2']);
  });

  test('gets a node of its own from task move, although the slot before it is not placed yet', async () => {
    const world = await worldOf(3);
    await world.cluster(5);
    const TaskTemplate = db('data-{{.Task.Slot}}', { Placement: { MaxReplicas: 1 } });
    await world.spec('db', { TaskTemplate, ...replicas(3) });
    for (const id of ['n1', 'n2', 'n3']) await control(world).call('node.remove', { id, force: true });
    for (const id of ['n4', 'n5', 'n6']) await world.node(id);
    await world.stop();
    const hosts: string[] = [];
    for (const slot of [1, 2, 3])
      hosts.push((await moveTask(world, { task: `db.${slot}`, withoutData: true })).hostname);
    expect(hosts.sort()).toEqual(['n4', 'n5', 'n6']);
  });

  test('gets no node when its service is removed while it waits', async () => {
    const world = await running();
    await world.node('n1', { state: 'down' });
    await world.removeService('db');
    expect(world.tasks('db').map(({ nodeId }) => nodeId)).not.toContain('n2');
  });

  test('waits for a drained node as long as its failover delay says', async () => {
    const world = await running({ Labels: { 'tscluster.failover-delay': '10m' } });
    await world.node('n1', { Availability: 'drain' });
    await world.advance(590_000);
    expect(nodesOf(world)).toEqual([]);
    await world.advance(60_000);
    expect(nodesOf(world)).toEqual(['n2']);
  });
});

test.each([{ state: 'down' }, { Availability: 'drain' }] as const)(
  'replicas that share a name leave at once: %o',
  async (fault) => {
    const world = await running(replicas(2));
    await world.node('n1', fault);
    await world.advance(5_000);
    expect(nodesOf(world).filter((id) => id === 'n2')).toHaveLength(2);
  },
);

describe('the users of one volume', () => {
  const mounts = (...Mounts) => ({ TaskTemplate: { ContainerSpec: { Image: 'other:1', Mounts } } });
  const [writes, reads] = [false, true].map((ReadOnly) => ({ Type: 'volume', Source: 'data', Target: '/d', ReadOnly }));
  const Labels = { 'tscluster.failover-delay': '30s' };

  test("keep it in spite of a reader's failover delay", async () => {
    const world = await running();
    const tasks = world.running('db');
    await world.spec('web', { ...mounts(reads, { Type: 'volume', Source: 'cache', Target: '/c' }), Labels });
    await world.node('n1', { Availability: 'pause' });
    await world.report(world.running('web')[0].id, TaskState.failed);
    await world.advance(day);
    expect([world.running('db'), world.running('web')]).toEqual([tasks, []]);
  });

  test('give it up together, by the word of a writer', async () => {
    const world = await running();
    await world.spec('web', mounts(reads));
    await world.spec('worker', mounts(writes));
    await world.node('n1', { state: 'down' });
    expect(dataNotes(world.store.view, world.get('web')).waits).toEqual([
      expect.stringMatching(
        /\(it is down\); to keep all data, start node n1; it stays with the files of db.1 and worker.1$/,
      ),
    ]);
    await expect(move(world, { withoutData: true }, 'web.1')).rejects.toThrow('has to stay');
    expect(notes(world).waits).toEqual([expect.stringContaining('then worker.1 will start empty, too')]);
    await move(world, { withoutData: true });
    await world.node('n1');
    expect(['db', 'web', 'worker'].flatMap((id) => nodesOf(world, id))).toEqual(['n2', 'n2', 'n2']);
  });

  test('tell a reader how many replicas the writer needs, if it has kept a higher slot', async () => {
    const Source = 'shard-{{.Task.Slot}}';
    const writer = (count) => ({ ...mounts({ ...writes, Source }), ...replicas(count) });
    const world = await running(writer(1));
    await world.spec('web', mounts({ ...reads, Source }));
    await world.spec('db', writer(2));
    await world.node('n1', { state: 'down' });
    await world.store.transact((tx) => {
      tx.update('service', { ...tx.get('service', 'db'), spec: { ...world.get('db').spec, ...replicas(1) } });
      for (const task of tx.tasksOfSlot('db', 1)) tx.update('task', { ...task, desired: TaskState.remove });
    });
    await world.settle();
    expect(world.running('db').map(({ slot }) => slot)).toEqual([2]);
    expect(dataNotes(world.store.view, world.get('web')).waits).toEqual([
      expect.stringContaining('give it a task: tscluster service scale db=2'),
    ]);
  });

  test.each([
    ['start db', { stopped: true }],
    ['scale db=1', { spec: specOf(replicas(0)) }],
  ])('tell a reader how the writer, which alone can give it up, gets a task: %s', async (command, change) => {
    const world = await running();
    await world.spec('web', mounts(reads));
    await world.store.transact((tx) => tx.update('service', { ...tx.get('service', 'db'), ...change }));
    await world.settle();
    await world.node('n1', { state: 'down' });
    expect(dataNotes(world.store.view, world.get('web')).waits).toEqual([
      expect.stringMatching(`it stays with the files of db.1; .*: tscluster service ${command}$`),
    ]);
  });

  test('do not include slot 0 of a replicated service, which only a job has', async () => {
    const Source = 'shard-{{.Task.Slot}}';
    const world = await running({ TaskTemplate: db(Source) }, []);
    await world.spec('scan', { ...mounts({ ...reads, Source }), Mode: { ReplicatedJob: {} } });
    await world.node('n2');
    await world.node('n1', { state: 'down' });
    expect(dataNotes(world.store.view, world.get('scan')).waits).toEqual([
      expect.stringMatching(
        /"shard-0" \(it is down\); to keep all data, start node n\d; to start it empty instead: .* scan.0$/,
      ),
    ]);
  });

  test('give it up by the word of a reader, if only a job writes it', async () => {
    const world = await running(mounts(reads));
    await world.spec('fill', { ...mounts(writes), Mode: { ReplicatedJob: {} } });
    await world.report(world.tasks('fill')[0].id, TaskState.complete);
    await world.node('n1', { state: 'down' });
    expect(notes(world).waits).toEqual([expect.stringContaining('db.1 (then fill.0 will start empty, too)')]);
    await move(world, { withoutData: true });
    expect(nodesOf(world)).toEqual(['n2']);
  });

  test('give it up by the word of a job, if all are jobs and have to share one node', async () => {
    const shared = { ...writes, VolumeOptions: { Labels: { 'tscluster.one-node': 'true' } } };
    const job = { ...mounts(shared), Mode: { ReplicatedJob: {} } };
    const world = await running(job);
    await world.node('n1', { state: 'down' });
    await world.spec('fill', job);
    expect(dataNotes(world.store.view, world.get('fill')).waits).toEqual([
      expect.stringContaining('fill.0 (then db.0 will start empty, too)'),
    ]);
    await move(world, { withoutData: true }, 'fill.0');
    expect(['db', 'fill'].map((id) => world.tasks(id).at(-1).nodeId)).toEqual(['n2', 'n2']);
  });

  test('keep it when a job gives it up', async () => {
    const world = await running();
    await world.node('n1', { state: 'down' });
    await world.spec('fill', { ...mounts(writes), Mode: { ReplicatedJob: {} } });
    await move(world, { withoutData: true }, 'fill.0');
    expect(world.tasks('fill').at(-1).nodeId).toBe('n2');
    await world.node('n1');
    expect(nodesOf(world)).toEqual(['n1']);
  });

  test.each([writes, reads])('follow a service that has failed over, if they are jobs: %o', async (mount) => {
    const world = await running({ Labels });
    await world.spec('save', { ...mounts(mount), Mode: { ReplicatedJob: {} } });
    await world.report(world.tasks('save')[0].id, TaskState.complete);
    await world.node('n1', { state: 'down' });
    await world.advance(60_000);
    await world.node('n1');
    await world.spec('save', { TaskTemplate: { ...mounts(mount).TaskTemplate, ForceUpdate: 1 } });
    expect([...nodesOf(world), world.tasks('save').at(-1).nodeId]).toEqual(['n2', 'n2']);
  });

  test('get to it in a scheduled run that has waited, once the constraint is corrected', async () => {
    const world = await running();
    const { TaskTemplate } = mounts(reads);
    await world.spec('save', {
      TaskTemplate: { ...TaskTemplate, Placement: { Constraints: ['node.hostname==n2'] } },
      Labels: { 'tscluster.schedule': '@daily' },
      Mode: { ReplicatedJob: {} },
    });
    await world.advance(day);
    expect(world.tasks('save')).toMatchObject([{ nodeId: '', waitsFor: { nodeId: 'n1' } }]);
    await world.spec('save', { TaskTemplate });
    expect(world.tasks('save')).toMatchObject([{ nodeId: 'n1' }]);
  });

  test('read it on a node where one of the replicas writes', async () => {
    const world = await worldOf(5);
    world.agent = () => undefined;
    await world.spec('db', specOf(replicas(2)));
    await world.spec('web', mounts(reads));
    expect(world.tasks('db').map(({ nodeId }) => nodeId)).toContain(world.tasks('web')[0].nodeId);
  });

  test('find their folder under a new name, among those of replicas', async () => {
    const world = await running({}, ['n2', 'n3']);
    await world.spec('web', { ...mounts(writes), ...replicas(3) });
    await world.service('busy', 3, nginx({ Placement: { Constraints: ['node.hostname==n1'] } }));
    await world.removeService('db');
    await world.spec('renamed', mounts(writes));
    expect(nodesOf(world, 'renamed')).toEqual(['n1']);
  });
});

describe('task move', () => {
  test('starts a waiting task empty, once: it waits for its new node, too', async () => {
    const world = await running({}, ['n2', 'n3']);
    await world.node('n1', { state: 'down' });
    const host = await move(world, { withoutData: true });
    await world.node('n1');
    expect(nodesOf(world)).toEqual([host]);
    await world.node(host, { Availability: 'drain' });
    await world.advance(day);
    expect(nodesOf(world)).toEqual([]);
    expect(notes(world).waits).toEqual([expect.stringContaining(`node ${host}`)]);
  });

  test('returns to the old copy, and the warning stays until a copy is removed', async () => {
    const world = await running({ Labels: { 'tscluster.failover-delay': '1m' } });
    await world.cluster(0);
    await world.node('n1', { state: 'down' });
    await move(world, { withoutData: true });
    await world.node('n1');
    await keeps(world, 'n1');
    await keeps(world, 'n2', 'db.1', 2);
    await world.spec('db', { TaskTemplate: db('data', {}, 'db:2') });
    await world.advance(day);
    expect(notes(world).copies).toEqual([
      'db.1 uses its volume "data" on node n2, and node n1 has another copy; to see what it holds: tscluster volume export --node n1 data | tar -tv; to return to that copy: tscluster task move --node n1 db.1',
    ]);
    world.agent = (task) => (task.nodeId === 'n1' ? undefined : obedient(task));
    await move(world, { node: 'n1' });
    await world.advance(300_000);
    await world.report(world.tasks('db').at(-1)?.id ?? '', TaskState.rejected);
    world.agent = obedient;
    await world.advance(60_000);
    expect(nodesOf(world)).toEqual(['n1']);
    expect(notes(world).copies).toEqual([expect.stringContaining('node n2 has another copy')]);
    await keeps(world, 'n2', '');
    expect(notes(world).copies).toEqual([]);
  });

  test.each([
    ['db.1', {}, 'name a node'],
    ['db.1', { withoutData: true }, 'does not wait for its data'],
    ['db.1', { node: 'n2' }, 'n2 has no copy'],
    ['db.1', { node: 'n3', withoutData: true }, 'n3 has a copy'],
    ['db.1', { node: 'n3' }, 'db.1 cannot move: no suitable node'],
    ['db.2', { node: 'n2' }, 'no local volume of its own'],
    ['db', { node: 'n2' }, 'a name such as db.1'],
  ])('of %s with %o is refused, and stops nothing', async (task, to, message) => {
    const world = await running({}, ['n2', 'n3']);
    await world.node('n3', { Availability: 'pause' });
    await keeps(world, 'n3');
    await expect(move(world, to, task)).rejects.toThrow(message);
    expect(nodesOf(world)).toEqual(['n1']);
  });
});

test('a service gets one warning that its task waits for the volume', async () => {
  const world = await worldOf(1);
  const { id, warnings } = await control(world).call('service.create', { spec: specOf() });
  expect(warnings).toEqual([expect.stringContaining('service db is pinned to the node')]);
  const version = world.get(id)?.meta.version ?? 0;
  const spec = specOf({ TaskTemplate: db('data', {}, 'db:2') });
  expect(await control(world).call('service.update', { id, version, spec })).toEqual({ warnings: [] });
});

test('a second replica, which would get none of the data, is refused', async () => {
  const world = await running();
  const request = { id: 'db', version: world.get('db')?.meta.version ?? 0, spec: specOf(replicas(2)) };
  await expect(control(world).call('service.update', request)).rejects.toThrow('tscluster.one-node=true');
});

describe('the preview of a node', () => {
  const preview = (world: World, change?: object) => {
    const { spec } = world.store.view.get('node', 'n1') ?? expect.fail();
    return control(world).call('node.dryRun', { id: 'n1', ...(change && { spec: { ...spec, ...change } }) });
  };

  test('says what a drain does to each service, and writes nothing', async () => {
    const world = await running({}, []);
    await world.service('cache', 2, db('cache'));
    await world.service('big', 2, nginx({ Resources: { Reservations: { MemoryBytes: 3e9 } } }));
    await world.service('once', 1, nginx({ RestartPolicy: { Condition: 'none' } }));
    await world.spec('late', { TaskTemplate: db('late'), Labels: { 'tscluster.failover-delay': '10m' } });
    await world.node('n2', { resources: { MemoryBytes: 4e9 } });
    const { commits } = world;
    expect(await preview(world, { Availability: 'drain' })).toEqual({
      Effects: [
        'cache: moves 2 tasks elsewhere.',
        'big: moves 1 task elsewhere.',
        'The node accepts no tasks until you activate it.',
      ],
      Warnings: [
        'db.1 will stop and wait for this node, which has its volume "data"; the volume cannot move: node n1 needs rsync',
        'cache will start elsewhere without the files that it has here in cache.',
        expect.stringMatching(/^big.\d will stay pending: no suitable node/),
        'once will lose 1 task, because its restart condition is "none".',
        'late.1 will stop and wait for this node, which has its volume "late". After 10 minutes it will start elsewhere without it.',
      ],
    });
    expect(world.commits).toBe(commits);
  });

  test('of a dead node offers its start first, and moves no task that is replaced', async () => {
    const world = await running({}, []);
    await world.service('web', 2);
    await keeps(world, 'n1');
    await world.node('n2');
    await world.node('n1', { state: 'down' });
    expect(await preview(world, { Availability: 'drain' })).toEqual({
      Effects: ['The node accepts no tasks until you activate it.'],
      Warnings: [
        expect.stringMatching(/^db.1 waits for this node, .*"data"; to keep all data, start node n1; .*empty/),
      ],
    });
  });

  test('names the data that a pause, a label or a removal concerns', async () => {
    const world = await running({ TaskTemplate: db('data', { Placement: { Constraints: ['node.labels.a!=b'] } }) });
    await keeps(world, 'n1');
    expect((await preview(world, { Labels: { a: 'c' } })).Warnings).toEqual([]);
    expect((await preview(world, { Labels: { a: 'b' } })).Warnings).toEqual([
      "db will stop on node n1, which does not meet its constraint 'node.labels.a!=b'.",
      expect.stringMatching(/^db.1 will stop.* --constraint-rm 'node.labels.a!=b' db$/),
    ]);
    expect((await preview(world, { Availability: 'pause' })).Warnings).toEqual([expect.stringContaining('"data"')]);
    expect((await preview(world)).Warnings).toEqual([
      'db.1 loses its volume "data" with node n1, and waits; if host n1 still exists, join it again to keep all data: on that host, run "tscluster leave --force --node n1" and then the command that "tscluster join-token worker" prints; to give it the files of an archive: tscluster volume import data -i FILE; to start it empty instead: tscluster task move --without-data db.1',
      'The files of these volumes stay on the disk of n1: data.',
    ]);
    await keeps(world, 'n2');
    expect((await preview(world)).Warnings[0]).toMatch(/and waits; .*node n2 has another copy/);
    await keeps(world, 'n1', 'db.1', 2);
    await reports(world, 'n2', [{ name: 'data', usedBy: 'db.1', usedAt: 1, mark: { state: 'old', moveId: 'm' } }]);
    expect((await preview(world)).Warnings[0]).toContain('waits: only an old copy is left, on node n2');
  });
});
