/** A site that shares an env file with its database is no database. */
import { expect, test } from 'vitest';
import { Scene } from './scene.ts';

function deploy(scene: Scene, image: string, flags = '') {
  const environment = { PGDATA: '/var/lib/postgresql/data/pgdata' };
  const web = { image, environment, 'x-routes': ['a.test:80,tls=off'] };
  return scene.shell.run(`stack deploy --resolve-image never ${flags} -c - app`, JSON.stringify({ services: { web } }));
}

test('a site with PGDATA starts its next task first', async () => {
  const scene = await Scene.make();
  await deploy(scene, 'site:1');
  await deploy(scene, 'site:2', '-d');
  const counts = new Set<number>();
  await scene.until('the update is done', () => {
    counts.add(scene.nodesOf('app_web').length);
    return scene.view.serviceByName('app_web').updateStatus?.state === 'completed';
  });
  expect([...counts].sort()).toEqual([1, 2]);
});

test('a site with PGDATA is rolled back by --rollback-on-failure', async () => {
  const scene = await Scene.make();
  await deploy(scene, 'site:1');
  scene.exits.set('site:2', 1);
  expect((await deploy(scene, 'site:2', '--rollback-on-failure')).code).toBe(1);
  expect(scene.view.serviceByName('app_web').spec.TaskTemplate.ContainerSpec.Image).toBe('site:1');
});
