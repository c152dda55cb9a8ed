/** What a user is told after a host was removed or has left, and once it has joined again. */

import { expect, test } from 'vitest';
import { removeNode } from '../../manager/controlapi/node.ts';
import { moveTask } from '../../manager/controlapi/volumes/task-move.ts';
import { type World, worldOf } from '../../manager/orchestrator/testing/world.ts';
import { applyReport } from '../../manager/writes/claims.ts';
import { outlineProblem } from '../../model/problem-text.ts';
import { serviceProblems } from '../../problems/services.ts';
import { adviseOnSilentNodes } from '../../tasks/node-removal.ts';
import { listOperations } from '../../volumes/operations.ts';
import { forecastNodeRemoval } from '../node-forecast.ts';

const Labels = { db: '1' };
const Mounts = [{ Type: 'volume', Source: 'data', Target: '/d' }];
const addLabel = (node: string) => `tscluster node update --label-add db=1 ${node}`;
const getNode = (world: World) => world.store.view.get('node', 'n1');
const listProblems = (world: World) => serviceProblems(world.store.view, 0)(world.get('db'));
const listCommands = (world: World) =>
  listProblems(world).flatMap((one) => outlineProblem(one).ways.flatMap(({ steps }) => steps.map(({ run }) => run)));
const listHosts = (world: World) => world.running('db').map(({ nodeId }) => nodeId);

/** `db` writes on n1, to which a label ties it. `join` makes that host the new node n2. */
async function runLabelled(labels: Record<string, string> = Labels) {
  const world = await worldOf(1);
  await world.cluster(5);
  await world.node('n1', { Labels: labels });
  const Constraints = Object.entries(labels).map(([name, value]) => `node.labels.${name}==${value}`);
  await world.spec('db', { TaskTemplate: { ContainerSpec: { Image: 'db:1', Mounts }, Placement: { Constraints } } });
  const { claims, description } = getNode(world);
  const [{ stamp }] = claims;
  const join = async () => {
    await world.node('n2');
    await world.store.transact((tx) => tx.update('node', { ...tx.get('node', 'n2'), description }));
    await world.store.transact((tx) => applyReport(tx, 'n2', [{ name: 'data', stamp }]));
    await world.advance(10_000);
  };
  return { world, join };
}

async function remove(world: World) {
  await removeNode(world, { id: 'n1', force: true });
  await world.advance(10_000);
}

async function leave(world: World) {
  await world.node('n1', { state: 'down' });
  const node = getNode(world);
  await world.store.transact((tx) =>
    tx.update('node', { ...node, description: { ...node.description, hasLeft: true } }),
  );
  await world.settle();
}

test('a removed host that has joined again is first given its label, and then runs the task', async () => {
  const { world, join } = await runLabelled();
  await remove(world);
  await join();
  expect(listCommands(world)[0]).toBe(addLabel('n1'));
  await world.node('n2', { Labels });
  await world.advance(10_000);
  expect(listHosts(world)).toEqual(['n2']);
});

test('one command adds all labels that are not set, and changes no other', async () => {
  const { world, join } = await runLabelled({ db: '1', rack: 'a $b', zone: 'x' });
  await remove(world);
  await join();
  await world.node('n2', { Labels: { zone: 'y' } });
  expect(listCommands(world)[0]).toBe("tscluster node update --label-add db=1 --label-add 'rack=a $b' n1");
});

test('a task that has started empty elsewhere is led back by the label', async () => {
  const { world, join } = await runLabelled();
  await world.node('n3', { Labels });
  await remove(world);
  await moveTask(world, { task: 'db.1', withoutData: true });
  await world.advance(10_000);
  await join();
  expect([listHosts(world), listCommands(world)[1]]).toEqual([['n3'], addLabel('n1')]);
  await world.node('n2', { Labels });
  expect(listCommands(world)).toContain('tscluster task move --node n1 db.1');
});

test('after leave and a new join, the label and a move bring the task back, without a warning', async () => {
  const { world, join } = await runLabelled();
  await leave(world);
  await join();
  // Two nodes have the name n1 now, so commands name the new one by its ID.
  expect(listCommands(world)[0]).toBe(addLabel('n2'));
  expect(listCommands(world)).not.toContain('systemctl start tscluster');
  await world.node('n2', { Labels });
  expect(listCommands(world)[0]).toBe('tscluster task move --node n2 db.1');
  expect(forecastNodeRemoval(world.store.view, getNode(world), 0).Warnings.join()).not.toContain('may still run');
  expect(await moveTask(world, { task: 'db.1', node: 'n2', withoutData: false })).toEqual({ hostname: 'n1' });
  await world.advance(10_000);
  expect(listHosts(world)).toEqual(['n2']);
});

test('a node that shares its hostname is told to leave by its ID, which no other host accepts', async () => {
  const { world } = await runLabelled();
  await world.node('twin');
  const description = { ...getNode(world).description, hostname: 'debian' };
  for (const id of ['n1', 'twin'])
    await world.store.transact((tx) => tx.update('node', { ...tx.get('node', id), description }));
  await expect(removeNode(world, { id: 'n1', force: false })).rejects.toThrow('"tscluster leave --node n1"');
  const [loss] = forecastNodeRemoval(world.store.view, getNode(world), 0).Warnings;
  expect(loss).toContain('if host debian still exists');
  expect(loss).toContain('"tscluster leave --force --node n1"');
});

test('nobody is told to start a node that has left', async () => {
  const world = await worldOf(1);
  await world.spec('db', { TaskTemplate: { ContainerSpec: { Image: 'db:1' }, RestartPolicy: { Condition: 'none' } } });
  await leave(world);
  const text = 'node n1 has left the cluster, so remove it with "tscluster node rm n1"';
  expect(listProblems(world).map((one) => one.text)).toEqual([expect.stringContaining(text)]);
  expect(listCommands(world)).toEqual(['tscluster node rm n1']);
  expect(adviseOnSilentNodes(world.store.view, [getNode(world)])).toMatchObject([{ text }]);
});

test('a move whose target has left is told to remove that node', async () => {
  const world = await worldOf(2);
  await leave(world);
  await world.stop();
  const move = { id: 'm', volumes: ['data'], from: 'n2', to: 'n1', phase: 'switched', isAutomatic: false };
  await world.store.transact((tx) => tx.create('move', move));
  expect(listOperations(world.store.view, 'data')[0].text).toMatch(
    /; node n1 has left the cluster, so remove it with "tscluster node rm n1", and node n2 keeps all data$/,
  );
});
