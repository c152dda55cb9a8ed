/** Paths below `~`, against the real API. The project is `~/app`, and the nodes' answers are given. */
import { expect, test } from 'vitest';
import { selfId } from '../../api/testing/fake-node.ts';
import { type Files, file, mounting, node, project, says } from '../testing/project.ts';

const volume = { Type: 'volume', Source: expect.stringMatching(/^app\.d\./) };

test.each<[Files]>([[{}], [{ '../d/.gitkeep': '' }]])('a writable folder with %j becomes a volume', async (files) => {
  const app = await project({ ...mounting('~/d:/d'), ...files });
  expect(await app.deploy()).toMatchObject({
    code: 0,
    stderr: '',
    stdout: expect.stringContaining('~/d at /d: volume'),
  });
  expect(app.mount()).toMatchObject({ ...volume, VolumeOptions: { Labels: { 'tscluster.one-node': 'true' } } });
});

test.each<[string, Files]>([
  ['~/d:/d:ro', {}],
  ['~/d:/d:rshared', {}],
  ['~/d:/d', { '../d': 'text' }],
  ['~/d:/d', { '../d/key': 'text' }],
  ['~/app/d:/d:ro', { 'd/key': 'text' }],
  ['~/d:/docker-entrypoint.d', { '../d/run.sh': 'text' }],
  ['~/site.conf:/d', {}],
  ['~/agent.sock:/d', {}],
  ['~/../tsc-missing:/d', {}],
  ['/srv/tsc-missing:/d', {}],
])('%s with %j stays a bind that fails aloud, and nothing is uploaded', async (mount, files) => {
  const app = await project({ ...mounting(mount), ...files });
  expect(await app.deploy()).toMatchObject(says(0, /WILL FAIL.*is on no node/));
  expect([app.mount().Type, app.view().count('secret')]).toEqual(['bind', 0]);
});

test('a colleague gets the same volume, wherever the project is and whatever the folder has', async () => {
  const app = await project(mounting('~/d/:/d'));
  const { HOME } = app.env;
  app.env.HOME = app.cwd;
  await app.deploy();
  const { Source } = app.mount();
  await app.run('stack rm app');
  app.env.HOME = HOME;
  app.write(mounting('~/d:/d'));
  await app.deploy();
  expect(app.mount().Source).toBe(Source);
  await app.run('stack rm app');
  app.volumes = [{ Name: Source }];
  app.write({ '../d/key': 'text' });
  expect(await app.deploy()).toMatchObject(says(0, /has files here that are not uploaded/));
  expect([app.mount().Source, app.view().count('secret')]).toEqual([Source, 0]);
});

test('a volume that 0.9.0 has named after the path in the project stays', async () => {
  const app = await project(mounting('./d:/d'));
  await app.deploy();
  app.write(mounting({ type: 'bind', source: '~/app/d', target: '/d', 'x-mount': 'volume' }));
  expect((await app.deploy()).stdout).toContain('0 new, 0 changed');
});

test('no volume is made while a node is silent, or inside a folder that is bound on a node', async () => {
  const app = await project(mounting('~/d/e:/e'));
  app.nodes = [node('n1'), node('n2', 'silent')];
  expect(await app.deploy()).toMatchObject(says(1, /on n2, which cannot be asked/));
  app.nodes = [node('n1', 'answered', app.path('../d'))];
  app.write(file({ a: { image: 'x', volumes: ['~/d/e:/e'] }, b: { image: 'x', volumes: ['~/d:/d:ro'] } }));
  expect(await app.deploy()).toMatchObject(says(0, /WILL FAIL.*~\/d\/e is on no node/));
  expect(app.mount().Type).toBe('bind');
});

test("a volume does not take the place of a colleague's bind that has files", async () => {
  const app = await project(mounting('~/d:/d'));
  const path = app.path('../d');
  app.nodes = [node('n1', 'answered', path)];
  app.api.node.volumes.set(selfId, { list: async () => [], hasBindFiles: async (asked: string) => asked === path });
  await app.deploy();
  app.env.HOME = app.cwd;
  expect(await app.deploy()).toMatchObject(says(1, new RegExp(`type: bind, source: ${path},`)));
  expect(app.mount()).toMatchObject({ Type: 'bind', Source: path });
});

test('a volume does not take the place of an upload', async () => {
  const app = await project({ ...mounting('./e:/d:ro'), 'e/a': 'text' });
  await app.deploy();
  app.write(mounting('~/d:/d'));
  expect(await app.deploy()).toMatchObject(says(1, /has no files here/));
});
