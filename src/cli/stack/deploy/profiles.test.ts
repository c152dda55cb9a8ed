import { expect, test } from 'vitest';
import { file, project, says } from '../../testing/project.ts';

const backup = { image: 'x', profiles: ['ops'], volumes: ['data:/d'] };
const volumes = { data: {} };

async function deployed() {
  const app = await project(file({ a: { image: 'y' }, 'back.up': backup, old: { image: 'z' } }, { volumes }));
  expect(await app.deploy('--profile ops app')).toMatchObject({ code: 0 });
  return app;
}

test('--prune removes what has left the file, and spares the services of an inactive profile', async () => {
  const app = await deployed();
  const before = app.view().serviceByName('app_back-up');
  app.write(file({ a: { image: 'y' }, 'back.up': backup }, { volumes }));
  expect((await app.deploy()).stdout).toMatch(/app_back-up: unchanged \(its profile is not active/);
  expect(await app.deploy('--prune app')).toMatchObject({ code: 0 });
  expect([app.view().serviceByName('app_back-up'), app.view().serviceByName('app_old')]).toEqual([before, undefined]);
});

test('a new service does not start beside its like of an inactive profile, until that is removed', async () => {
  const app = await deployed();
  app.write(file({ 'back.up': backup, copy: { ...backup, profiles: [] } }, { volumes }));
  const refusal = /app_back-up, which is in an inactive profile.*run "tscluster service rm app_back-up" first\. /;
  expect(await app.deploy('--prune app')).toMatchObject(says(1, refusal));
  await app.run('service rm app_back-up');
  expect(await app.deploy('--prune app')).toMatchObject({ code: 0 });
});
