/** Two live hosts with one identity, and what only looks like them. */
import { expect, test } from 'vitest';
import { bootClone, cloneHost } from './clone.ts';
import { Scene } from './scene.ts';

const code = 'node-cloned';

test.each([
  ['loses power', (_, world) => world.network.powerOff(cloneHost)],
  ['shuts down', (agent, world) => world.run(agent.halt().then(() => agent.stop()))],
  ['leaves', (agent, world) => world.run(agent.leave())],
])('a clone is named until it %s, and the original keeps its container', async (_, end) => {
  const scene = await Scene.make();
  const { agent, executor } = bootClone(scene.world, 'a1');
  await scene.waitFor('it is found', () => scene.found(code));
  for (let second = 0; second < 30; second++) {
    await scene.world.pass(1_000);
    expect(scene.found(code)).toMatchObject({ level: 'critical', text: expect.stringContaining('from a1 and copy') });
  }
  const id = executor.running().find((one) => scene.view.get('task', one).serviceName === 'db');
  end(agent, scene.world);
  await scene.waitFor('it ends', () => !scene.found(code));
  expect(scene.host('a1').executor.running()).toContain(id);
  expect(await scene.sh('service ls')).toMatch(/ db .* 1\/1/);
  await scene.expectData();
});

test.each([true, false])('a new leader keeps the problem only if the clone lives: %s', async (lives) => {
  const scene = await Scene.make();
  bootClone(scene.world, 'a1');
  await scene.waitFor('it is found', () => scene.found(code));
  if (!lives) scene.world.network.powerOff(cloneHost);
  scene.world.leader().crash();
  await scene.world.pass(40_000);
  expect(scene.found(code) !== undefined).toBe(lives);
});

test('a node that restarts, loses connections, meets a new leader or moves to another host is no clone', async () => {
  const scene = await Scene.make();
  const { world } = scene;
  const host = scene.host('a2');
  const restart = () => (host.powerOff(), host.start());
  const reset = () => world.network.reset('a2');
  const move = () => (host.powerOff(), bootClone(world, 'a2'));
  const steps = Array.from({ length: 6 }, () => [restart, reset, reset]).flat();
  for (const step of [...steps, () => world.leader().crash(), ...steps, move, () => world.network.reset(cloneHost)]) {
    step();
    await world.pass(1_000);
    expect(scene.view.get('node', 'a2').status.cloneAddrs).toBeUndefined();
  }
});
