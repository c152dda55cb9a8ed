/** What counts as a database's server decides how a service is updated, and what a deploy says. */
import { expect, test } from 'vitest';
import { Scene } from './scene.ts';

async function makeScene() {
  const scene = await Scene.make();
  const deploy = (services: object, flag = '--wait') =>
    scene.shell.run(
      `stack deploy --resolve-image never ${flag} -c - app`,
      JSON.stringify({ services, volumes: { data: {} } }),
    );
  return { scene, deploy };
}

test.each([
  ['persists', { volumes: ['data:/data'], command: 'redis-server --appendonly yes' }, 'stop-first'],
  ['saves by default', { volumes: ['data:/data'] }, 'stop-first'],
  ['is a cache', {}, 'start-first'],
  ['says x-database: false', { volumes: ['data:/data'], 'x-database': false }, 'start-first'],
])('a Redis that %s and asks for start-first is updated in the right order', async (_, keys, order) => {
  const { scene, deploy } = await makeScene();
  for (const image of ['redis:7', 'redis:8']) {
    const { code } = await deploy({ db: { image, ...keys, deploy: { update_config: { order: 'start-first' } } } });
    expect(code).toBe(0);
  }
  const listTasks = () =>
    [...scene.view.tasksOfService(scene.view.serviceByName('app_db').id)].toSorted(
      (one, other) => one.meta.createdAt - other.meta.createdAt,
    );
  await scene.waitFor('the old task ends', () => listTasks()[0].endedAt);
  const [old, next] = listTasks();
  expect(next.runningSince < old.endedAt ? 'start-first' : 'stop-first').toBe(order);
});

test("a helper on a database's image and volume is no second server", async () => {
  const { scene, deploy } = await makeScene();
  const mongo = { image: 'mongo:8', volumes: ['data:/data/db'] };
  const own = { ...mongo, restart: 'on-failure', entrypoint: 'chown -R 1001 /data/db' };
  const { code, stderr } = await deploy({ mongo, own }, '-d');
  expect([code, stderr]).toEqual([0, expect.not.stringMatching(/server|service rm/)]);
  await scene.runs('app_mongo');
  expect(JSON.stringify(scene.listProblems())).not.toContain('service rm');
});

test.each([
  ['bitnami/postgresql:17', '/bitnami/postgresql', 'POSTGRESQL_PASSWORD'],
  ['bitnami/mongodb:8', '/bitnami/mongodb', 'MONGODB_ROOT_PASSWORD'],
])('a deploy notes that %s keeps its old password', async (image, folder, variable) => {
  const { deploy } = await makeScene();
  const withPassword = (text: string) =>
    deploy({ db: { image, volumes: [`data:${folder}`], environment: { [variable]: text } } });
  await withPassword('one');
  expect((await withPassword('two')).stderr).toContain(`app_db gets another ${variable}`);
});
