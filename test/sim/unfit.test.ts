/** Nodes whose disks are too full for a pull, while their heartbeats are well. */
import { expect, test } from 'vitest';
import { ClusterError } from '../../src/lib/errors.ts';
import { Scene } from './scene.ts';

const full = ['a3', 'a4', 'a5'];

/** Returns the function that gives them room again. */
async function fillDisks(scene: Scene): Promise<() => void> {
  const disk = { path: '/d', hasImages: true, totalBytes: 10e9, freeBytes: 3e8, neededBytes: 5e8, freeInodes: 1e5 };
  const hosts = full.map((name) => scene.host(name));
  for (const host of hosts) {
    host.probes = { async askRuntime() {}, async touchDisk() {}, measureDisks: async () => [{ ...disk }], onPull() {} };
    host.executor.failImage('app:2', new ClusterError('exhausted', 'no room', { retryable: false }));
    host.crash();
    host.start();
  }
  await scene.waitFor('they say so', () => full.every((name) => scene.view.get('node', name).networkProblems));
  return () => {
    disk.freeBytes = 5e9;
    for (const { executor } of hosts) executor.failImage('app:2');
  };
}

test('forecasts, releases and rebalancing avoid them, and tasks return when they have room', async () => {
  const scene = await Scene.make();
  const makeRoom = await fillDisks(scene);
  const forecast = await scene.sh('service create --dry-run --no-resolve-image --name web --replicas 4 app:1');
  expect([...new Set(forecast.match(/\ba\d\b/g))].sort()).toEqual(['a1', 'a2']);
  await scene.create('web', '--replicas 4 app:1');
  await scene.runs('web', 4);
  await scene.elect();
  await scene.update('web', '--image app:2');
  await scene.waitFor('the release ends', () => scene.view.serviceByName('web').updateStatus?.state === 'completed');
  await scene.sh('rebalance', 'update --rebalance auto');
  await scene.world.pass(400_000);
  const tasks = [...scene.view.tasksOfService(scene.view.serviceByName('web').id)];
  expect(new Set(tasks.map(({ nodeId }) => nodeId))).toEqual(new Set(['a1', 'a2']));
  expect(await scene.sh('task explain web.1')).toContain('3 of the others cannot start tasks');
  makeRoom();
  await scene.waitFor('the problem ends', () => !scene.found('node-unfit'));
  await scene.waitFor('the tasks spread', () => new Set(scene.nodesOf('web')).size === 4, 600_000);
});

test('a drain and a restore take a volume to a busy node instead', async () => {
  const scene = await Scene.make();
  await scene.setUpBackups();
  await scene.deploy('one', ['one'], 'a2');
  await fillDisks(scene);
  await scene.create('web', '--replicas 2 app:1');
  await scene.runs('web', 2);
  await scene.sh('node update --availability drain a1');
  await scene.waitFor('all have left', () => scene.at() === 'a2' && scene.nodesOf('web').join() === 'a2,a2');
  expect(scene.found('crowded')).toBeUndefined();
  await scene.sh('node update --availability active a1');
  await scene.deploy('two', ['two'], 'a1');
  await scene.save();
  await scene.remove('a1');
  expect((await scene.restore('two')).Failures).toEqual([]);
  await scene.runs('two');
  expect(scene.nodesOf('two')).toEqual(['a2']);
});

test('their tasks keep running, and one without a choice is tried there, with errors that name the node', async () => {
  const scene = await Scene.make();
  await scene.create('web', '--constraint node.hostname==a3 app:1');
  await scene.runs('web');
  const before = scene.host('a3').executor.running();
  await fillDisks(scene);
  await scene.world.pass(60_000);
  expect(scene.host('a3').executor.running()).toEqual(before);
  await scene.update('web', '--image app:2');
  await scene.create('new', '--constraint node.hostname==a4 --restart-condition none app:2');
  await scene.waitFor('both fail', () => scene.found('update-paused') && scene.found('given-up'));
  expect(scene.found('update-paused').text).toContain('no room (on node a3)');
  expect(scene.found('given-up').text).toContain('no room (on node a4)');
});
