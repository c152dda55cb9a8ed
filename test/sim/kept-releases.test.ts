/** Which releases of a service get its kept volume. */
import { expect, test } from 'vitest';
import { ClusterError } from '../../src/lib/errors.ts';
import { data, digests, makeScene, seededNames, site } from './kept-scene.ts';

const [one, two] = [{ image: 'seeded:1' }, { image: 'seeded:2' }];
const leave = (name: string) => ({ flags: `--leave-volume ${name}` });

test('a kept volume outlasts a new tag, its mount and its VOLUME, and ends by its name', async () => {
  const { scene, deploy, write, read } = await makeScene();
  const plain = { image: 'site:3' };
  await deploy({ ...plain, volumes: ['/d'] });
  const name = await write('text');
  for (const next of [plain, site, { image: 'site:2' }, plain]) {
    expect(await deploy(next)).not.toContain('WARNING');
    expect(read()).toBe('text');
  }
  await deploy({ ...plain, environment: { A: '1' } }, leave(name));
  expect(read()).toBeUndefined();
  await scene.sh('service rollback app_a');
  expect(read()).toBe('text');
  await deploy({ ...plain, environment: { A: '2' } }, leave(name));
  await deploy({ ...plain, environment: { A: '3' } });
  expect(read()).toBeUndefined();
});

test('--leave-volume alone replaces the task, and so does its rollback', async () => {
  const { scene, deploy, write, read } = await makeScene();
  await deploy(site);
  await deploy(site, leave(await write('first')));
  expect(read()).toBe('');
  await write('second');
  await scene.sh('stack rollback app');
  expect(read()).toBe('first');
});

test('PostgreSQL 18 sees the kept files of 17, although its VOLUME is another', async () => {
  const { scene, deploy, write, read } = await makeScene();
  await deploy({ image: 'postgres:18' });
  await scene.sh('service update --no-resolve-image --image postgres:17 app_a');
  await write('rows', data);
  await scene.sh('service rollback app_a');
  expect(read(data)).toBe('rows');
});

test('each release runs on its own files, after a rollback and after the way forth', async () => {
  const { scene, deploy, write, read } = await makeScene();
  for (const release of [one, two]) await deploy(release);
  const name = await write('seed 2 and a write');
  expect(await scene.sh('service rollback app_a')).toContain(`no longer have volume ${name} at /d`);
  expect(read()).toBe('seed 1');
  await write('seed 1 and a write');
  await scene.sh('service rollback app_a');
  expect(read()).toBe('seed 2 and a write');
  await scene.sh('service rollback app_a');
  expect(read()).toBe('seed 1 and a write');
});

test('a release does not run on the files that the one before it has first written at its stop', async () => {
  const { scene, deploy, read, writeAtStop } = await makeScene();
  await deploy(one);
  writeAtStop('seed 1 and a last write');
  await deploy(two);
  expect(read()).toBe('seed 2');
  await scene.sh('service rollback app_a');
  expect(read()).toBe('seed 1 and a last write');
});

test('an automatic rollback does not run on the files of the release that has crashed', async () => {
  const { scene, deploy, write, read, getTask, getService } = await makeScene();
  const settings = { deploy: { update_config: { failure_action: 'rollback', monitor: '60s' } } };
  await deploy({ ...one, ...settings });
  await deploy({ ...two, ...settings }, { flags: '--detach' });
  await scene.waitFor('release 2 runs', () => getTask()?.spec.ContainerSpec.Image === two.image);
  await write('seed 2 and a write');
  scene.host(getTask().nodeId).executor.exit(getTask().id, 1);
  await scene.waitFor('it is back', () => getService().updateStatus.state === 'rollback_completed');
  expect(read()).toBe('seed 1');
});

test('a rollback undoes --leave-volume, also after the new release has written', async () => {
  const { scene, deploy, write, read, getService } = await makeScene();
  await deploy({ image: 'postgres:16' });
  const old = await write('rows of 16', data);
  await deploy({ image: 'postgres:17' }, leave(old));
  const fresh = await write('rows of 17', data);
  await deploy({ image: 'postgres:17', environment: { A: 'b' } });
  const { revision } = getService();
  expect(await scene.sh('service rollback --to 1 app_a')).toContain(`no longer have volume ${fresh}`);
  expect(read(data)).toBe('rows of 16');
  expect(await scene.sh('volume ls')).toMatch(new RegExp(`${fresh} .*given up`));
  await scene.sh(`service rollback --to ${revision} app_a`);
  await deploy({ image: 'postgres:17', environment: { A: 'c' } });
  await scene.sh(`service rollback --to ${revision} app_a`);
  expect(read(data)).toBe('rows of 17');
  await scene.sh(`volume rm ${old}`, 'service rollback --to 1 app_a');
  expect(read(data), 'a deleted volume does not come back').toBe('rows of 17');
});

test('a service keeps its volume if the rollback that would leave it never runs', async () => {
  const { scene, deploy, write, read, getTask } = await makeScene();
  await deploy(site);
  await deploy({ image: 'site:2' }, leave(await write('first')));
  await write('second');
  for (const { executor } of scene.world.agents)
    executor.failImage(site.image, new ClusterError('not_found', 'No such'));
  await scene.sh('service rollback -d app_a');
  await scene.world.pass(30_000);
  const { id, nodeId } = getTask();
  scene.host(nodeId).executor.exit(id, 1);
  await scene.world.pass(30_000);
  await deploy({ image: 'site:2', environment: { A: 'b' } });
  expect(read()).toBe('second');
});

test('old code keeps a volume that a release has named, if that release never runs', async () => {
  const { scene, deploy, write, read, getTask } = await makeScene();
  for (const { executor } of scene.world.agents)
    executor.failImage(two.image, new ClusterError('not_found', 'No such'));
  await deploy(one);
  const name = await write('text');
  await deploy(two, { flags: `--detach --leave-volume ${name}` });
  await scene.world.pass(30_000);
  const { id, nodeId } = getTask();
  scene.host(nodeId).executor.exit(id, 1);
  await scene.world.pass(30_000);
  expect(getTask().id).not.toBe(id);
  expect(read()).toBe('text');
  await deploy({ ...one, environment: { A: 'b' } });
  expect(read()).toBe('text');
});

test('a filled volume stays with its image under another spelling, a later pin and a mirror', async () => {
  const { scene, deploy, write, read } = await makeScene();
  await deploy(one);
  await write('text');
  for (const image of seededNames) {
    await deploy({ image });
    expect(read(), image).toBe('text');
  }
  await scene.sh('service rollback --to 1 app_a');
  expect(read(), 'the first name').toBe('text');
});

test('a filled volume does not go to the image that its pinned tag names later', async () => {
  const { deploy, tryDeploy, write } = await makeScene();
  await deploy(one);
  const name = await write('text');
  await deploy({ image: `seeded:1@${digests[0]}` });
  const moved = await tryDeploy({ image: `seeded:1@${digests[1]}` });
  expect(moved).toMatchObject({ code: 1, stderr: expect.stringContaining(`--leave-volume ${name}`) });
});

test('a filled volume that is mounted by its name goes to every image, as an ordinary volume', async () => {
  const { scene, deploy, write, read } = await makeScene();
  await deploy(one);
  const name = await write('settings');
  for (const release of [two, one]) {
    const stderr = await deploy({ ...release, volumes: ['old:/d'] }, { volumes: { old: { external: true, name } } });
    expect(stderr).not.toContain('no longer have');
    expect(read()).toBe('settings');
  }
  expect(await scene.sh('volume ls')).not.toContain('given up');
});

test.each([
  ['an entry point has copied is kept', 'site', 'config'],
  ['the image has filled follows the image', 'seeded', 'seed 2'],
])('above a named volume, what %s', async (_, image, text) => {
  const { scene, deploy, write, read } = await makeScene();
  const volumes = { d: {} };
  await deploy({ image: `${image}:1`, volumes: ['d:/d/data'] }, { volumes });
  await write('config');
  expect(scene.found('volume-anonymous')).toBeUndefined();
  await deploy({ image: `${image}:2`, volumes: ['d:/d/data'] }, { volumes });
  expect(read()).toBe(text);
});
