/** Deploys that give a secret an earlier content, with the real command line. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { Scene } from './scene.ts';

const policy = { monitor: '2s' };
const user = (more = {}) => ({
  image: 'v1',
  secrets: ['pw'],
  deploy: { update_config: { ...policy, ...more }, rollback_config: policy },
});
const refusal = /^Error: compose.yaml:1: secrets.pw: secret shop_pw would go back .*--revert-secret shop_pw$/m;

/** Deploys the services with the password `user:old`. `deploy` gives them another one. */
async function open(services: object, makeSecret = (_: string): object => ({ file: 'pw' })) {
  const scene = await Scene.make();
  const { shell, world } = scene;
  const deploy = (password: string, flags = '', command = 'deploy -q') => {
    const file = { services, secrets: { pw: makeSecret(password) }, configs: { site: { file: 'pw' } } };
    writeFileSync(join(shell.dir, 'compose.yaml'), JSON.stringify(file));
    writeFileSync(join(shell.dir, 'pw'), `user:${password}`);
    return shell.run(`stack ${command} --resolve-image never ${flags} shop`.replace('  ', ' '));
  };
  const password = () => atob(scene.view.secretByName('shop_pw').spec.Data).replace('user:', '');
  /** Lets the containers of this service end that have the present password, while `work` runs. */
  const failing = async <T>(key: string, work: Promise<T>): Promise<T> => {
    const first = scene.view.secretByName('shop_pw').id;
    let isDone = false;
    const crash = () => {
      for (const { executor } of world.agents)
        for (const id of executor.running()) {
          const { serviceName, spec } = scene.view.get('task', id) ?? {};
          if (serviceName === `shop_${key}` && spec.ContainerSpec.Secrets[0].SecretID !== first) executor.exit(id, 1);
        }
      if (!isDone) world.clock.timer(200, crash);
    };
    crash();
    return work.finally(() => (isDone = true));
  };
  expect(await deploy('old')).toMatchObject({ code: 0 });
  return { scene, shell, deploy, password, failing };
}

test('an outdated file stops the deploy, stack diff warns, and the flag lets it pass', async () => {
  const { deploy, password } = await open({ web: { ...user(), configs: ['site'] } });
  expect(await deploy('new')).toMatchObject({ code: 0, stderr: '' });
  for (const flags of ['', '--dry-run', '--revert-secret other'])
    expect(await deploy('old', flags)).toMatchObject({ code: 1, stdout: '', stderr: expect.stringMatching(refusal) });
  expect(await deploy('old', '', 'diff')).toMatchObject({
    stdout: expect.stringContaining('~ secret shop_pw'),
    stderr: expect.stringMatching(/^WARNING: a deploy would stop: .*which was replaced at 20\S+Z/),
  });
  expect(password()).toBe('new');
  expect(await deploy('old', '--revert-secret pw')).toMatchObject({ code: 0, stderr: '' });
  expect([await deploy('old'), password()]).toMatchObject([{ code: 0, stderr: '' }, 'old']);
});

test('a deploy does not undo secret update, also after a crash from which the service has recovered', async () => {
  const { scene, shell, deploy } = await open({ web: user() });
  await shell.ok('secret update shop_pw -', 'user:new');
  const { id } = scene.view.serviceByName('shop_web');
  const task = [...scene.view.tasksOfService(id)].find((one) => scene.host(one.nodeId).executor.isRunning(one.id));
  scene.host(task.nodeId).executor.exit(task.id, 1);
  await scene.world.pass(20_000);
  expect((await deploy('old')).stderr).toMatch(refusal);
});

test('the repair of a bad rotation passes with a warning', async () => {
  const { deploy, password, failing } = await open({ web: user() });
  expect((await failing('web', deploy('bad'))).code).toBe(1);
  expect(await deploy('old')).toMatchObject({ code: 0, stderr: expect.stringMatching(/^WARNING: .*goes back/) });
  expect(password()).toBe('old');
});

test('the old content passes after one of two services has rolled back by itself', async () => {
  const { deploy, failing } = await open({ api: user(), web: user({ failure_action: 'rollback' }) });
  expect((await failing('web', deploy('bad'))).code).toBe(1);
  expect((await deploy('old')).code).toBe(0);
});

test.each([['old', 'new'], ['new']])('after stack rollback, the file %s passes, and then %s', async (...passwords) => {
  const { shell, deploy } = await open({ web: user() });
  await deploy('new');
  await shell.ok('stack rollback --with-secrets shop');
  for (const password of passwords) expect(await deploy(password)).toMatchObject({ code: 0 });
});

test('a content in the stack file may go back', async () => {
  const { deploy, password } = await open({ web: user() }, (content) => ({ content }));
  await deploy('new');
  expect([(await deploy('old')).code, password()]).toEqual([0, 'old']);
});

test("a route's new password passes again after stack rollback, and its old one does not", async () => {
  const route = { host: 'a.test', port: 80, tls: 'internal', auth: 'pw' };
  const { shell, deploy, password } = await open({ web: { ...user(), secrets: [], 'x-routes': [route] } });
  await deploy('new');
  await shell.ok('stack rollback shop');
  expect(password()).toBe('old');
  expect([(await deploy('new')).code, password()]).toEqual([0, 'new']);
  expect((await deploy('old')).stderr).toMatch(refusal);
});
