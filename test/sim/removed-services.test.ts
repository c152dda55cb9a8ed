/** Which files a service finds that is deployed after one of the same name was removed. */
import { expect, test, vi } from 'vitest';
import { withBackup } from './backup-run.ts';
import { specOf } from './run.ts';
import { Scene } from './scene.ts';

test("a service of the same name in another stack does not get a removed stack's files", async () => {
  const scene = await Scene.make();
  // This test writes by itself.
  scene.world.files.started = scene.world.files.step = () => {};
  scene.world.files.isLatest = () => true;
  for (const { volumes } of scene.world.agents) volumes.disk.imageVolumes.set('site:1', { '/d': '' });
  /** Deploys `shop_eu_web`, and gives access to what its container has at `/d`. */
  async function deploy(stack: string, service: string) {
    const file = JSON.stringify({ services: { [service]: { image: 'site:1' } } });
    await scene.shell.ok(`stack deploy --resolve-image never -c - ${stack}`, file);
    await scene.runs('shop_eu_web');
    const { executor, volumes } = scene.host(scene.nodesOf('shop_eu_web')[0]);
    const tasks = executor.running().map((id) => scene.view.get('task', id));
    const name = volumes.disk.findAt(
      tasks.find((task) => task?.serviceName === 'shop_eu_web'),
      '/d',
    );
    expect(name).toBeDefined();
    return {
      read: () => volumes.disk.contents.get(name) ?? '',
      write: (text: string) => volumes.disk.contents.set(name, text),
    };
  }
  async function remove(stack: string): Promise<void> {
    await scene.sh(`stack rm --detach=false ${stack}`);
    await scene.world.pass(10_000);
  }

  (await deploy('shop', 'eu_web')).write('orders');
  await scene.world.pass(3_000);
  await remove('shop');
  expect((await deploy('shop_eu', 'web')).read()).toBe('');
  await remove('shop_eu');
  expect((await deploy('shop', 'eu_web')).read()).toBe('orders');
});

test('a service that returns while its volume is being deleted does not start empty, and gets the backup', async () => {
  const run = await withBackup();
  const saved = run.repository.archives('data')[0].text;
  await run.call('service.remove', { id: run.view.serviceByName('db').id });
  await run.world.pass(6_000);

  // The node deletes the folder, and its daemon dies before it can answer.
  const host = run.host('a1');
  const remove = vi.spyOn(host.volumes.disk, 'remove').mockReturnValueOnce(new Promise(() => {}));
  const { backend } = run.world.leader().process.manager;
  void backend.call('volume.remove', { name: 'data', force: false }).catch(() => {});
  await run.until('the node deletes', () => remove.mock.calls.length > 0);
  host.crash();
  run.world.files.destroyed('data', host);
  await host.volumes.disk.remove('data');

  const found: (string | undefined)[] = [];
  const started = run.world.files.started.bind(run.world.files);
  run.world.files.started = (task, on, ended) => {
    found.push(on.volumes.disk.contents.get('data'));
    started(task, on, ended);
  };
  await run.put(specOf('db', ['data']), 1_000);
  host.start();
  await run.world.pass(30_000);
  expect(found).toEqual([]);

  expect((await run.restore('all')).Failures).toEqual([]);
  await run.until('db runs', () => run.at());
  expect(found).toEqual([saved]);
});
