import { expect, test } from 'vitest';
import { TaskState } from '../../model/task-state.ts';
import { explainService } from '../../problems/explain.ts';
import { nginx, rests, type World, worldOf } from './testing/world.ts';

const where = (...Constraints: string[]) => nginx({ Placement: { Constraints } });
const nodesOf = (world: World, id: string) =>
  world
    .running(id)
    .map(({ nodeId }) => nodeId)
    .sort();
const explained = (world: World, id: string) =>
  JSON.stringify(explainService(world.store.view, world.get(id) ?? expect.fail(), world.clock.time));

async function put(world: World, id: string, node: string) {
  await world.service(id, 1, where(`node.hostname==${node}`));
  await world.advance(20_000);
}

test('a follower waits for its service, runs beside it, and moves after it without a gap', async () => {
  const world = await worldOf(3);
  await world.service('side', 2, where('node.services==DB'));
  expect(explained(world, 'side')).toContain('node.services == DB, but there is no such service');
  await put(world, 'db', 'n2');
  expect(nodesOf(world, 'side')).toEqual(['n2', 'n2']);
  expect(explained(world, 'side')).toContain('node.services == DB');
  let fewest = 2;
  world.check = () => (fewest = Math.min(fewest, world.running('side').length));
  await put(world, 'db', 'n3');
  expect([nodesOf(world, 'side'), fewest]).toEqual([['n3', 'n3'], 2]);
  await rests(world, 60_000);
});

test.each([{ Replicated: { Replicas: 1 } }, { Global: {} }])('a restart of the service moves no %j', async (Mode) => {
  const world = await worldOf(3);
  await put(world, 'db', 'n2');
  await world.spec('side', { Mode, TaskTemplate: where('node.services==db') });
  await world.report(world.running('db')[0]?.id ?? '', TaskState.failed);
  await world.advance(60_000);
  expect([nodesOf(world, 'side'), world.tasks('side').length]).toEqual([['n2'], 1]);
  await put(world, 'db', 'n1');
  expect(nodesOf(world, 'side')).toEqual(['n1']);
  await rests(world, 60_000);
});

test('a task leaves the node where the other service arrives, but only for a node that fits', async () => {
  const world = await worldOf(1);
  await world.service('web', 1, where('node.services!=db'));
  await put(world, 'db', 'n1');
  await world.advance(600_000);
  expect(nodesOf(world, 'web')).toEqual(['n1']);
  expect(explained(world, 'web')).toContain('node.services != db, but it runs here');
  await world.node('n2');
  expect(nodesOf(world, 'web')).toEqual(['n2']);
});

test('in a stack the short name does, and an added constraint moves the tasks', async () => {
  const world = await worldOf(3);
  await put(world, 'shop_db', 'n3');
  await world.spec('shop_side', { Labels: { 'com.docker.stack.namespace': 'shop' } });
  await world.spec('shop_side', { TaskTemplate: where('node.services == db') });
  await world.advance(20_000);
  expect(nodesOf(world, 'shop_side')).toEqual(['n3']);
});

test('services that chase each other come to rest, and one may avoid itself', async () => {
  const world = await worldOf(3);
  await world.service('mouse', 1, where('node.services!=cat'));
  await world.service('cat', 1, where('node.services==mouse'));
  await world.service('lone', 4, where('node.services!=lone'));
  expect([world.tasks('mouse').length, world.tasks('cat').length]).toEqual([1, 1]);
  expect(nodesOf(world, 'lone')).toEqual(['n1', 'n2', 'n3']);
  await rests(world, 60_000);
});
