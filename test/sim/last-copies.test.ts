/** A manager leaves only once another has its pushed images, unless it is down. */
import { beforeEach, expect, test } from 'vitest';
import { ImageWorld } from './images.ts';
import { holds, imageOf } from './pushes.ts';

const image = imageOf('one');

let world: ImageWorld;
const readNode = () => world.backend.view.get('node', 'm1');
const hasLeft = () => world.leader()?.process.store.view.get('node', 'm1').role === 'worker';
const setFreeBytes = (freeBytes: number) => {
  for (const { blobs } of world.managers.slice(1)) blobs.freeBytes = freeBytes;
};

async function demote(): Promise<readonly string[]> {
  const spec = { ...readNode().spec, Role: 'worker' };
  const { Warnings } = await world.finish(world.backend.call('node.dryRun', { id: 'm1', spec }));
  await world.finish(world.client.desireRole('m1', 'worker'));
  return Warnings.filter((text) => text.includes('image'));
}

/** Demotes the leader m1 with an image for which the other managers have no room. */
async function beginWait(): Promise<void> {
  setFreeBytes(9e9);
  await world.push(image);
  expect(await demote()).toEqual([expect.stringMatching(/^m1 stays a manager .* 1 pushed image .*shop\/web:1/)]);
  await world.pass(10_000);
  expect(hasLeft()).toBe(false);
}

beforeEach(async () => {
  world = new ImageWorld(1, { hasAgentOnManager: true, size: { managers: 3, agents: 2 } });
  await world.setUp();
  await world.reach('m1 is ready', () => readNode().status.state === 'ready');
});

test('a demotion waits for a copy, also under a new leader, and the image outlasts the host', async () => {
  await beginWait();
  await expect(world.finish(world.backend.call('node.remove', { id: 'm1', force: true }))).rejects.toThrow(
    /stays a manager until .*tscluster image rm IMAGE.*tscluster leave --force --node m1/,
  );
  await world.finish(world.leader().process.raft.transferLeadership());
  await world.pass(10_000);
  expect(hasLeft()).toBe(false);
  setFreeBytes(50e9);
  await world.reach('the demotion', hasLeft);
  world.managers[0].crash();
  await world.reach('a leader', () => world.leader() !== undefined);
  await world.pass(2_000);
  await world.deploy('shop/web:1');
  await world.runs('shop/web:1');
  expect(holds(world.agents[0], image)).toBe(true);
});

test.each([
  ['the image is removed', () => world.finish(world.backend.call('image.remove', { name: 'shop/web:1' }))],
  ['the manager is down', async () => world.managers[0].crash()],
])('the wait ends when %s', async (_, act) => {
  await beginWait();
  await act();
  await world.reach('the demotion', hasLeft, 15_000);
});

test('one other copy is enough', async () => {
  world.managers[2].blobs.freeBytes = 9e9;
  await world.push(image);
  expect(await demote()).toEqual([]);
  await world.reach('the demotion', hasLeft, 5_000);
});
