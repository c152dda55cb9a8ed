/** An interrupted first start fails the deploys of its database, until it is mended or accepted. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { MemoryExecutor } from '../../src/worker/executor/memory.ts';
import { Scene } from './scene.ts';
import { Shell } from './shell.ts';

const data = '/var/lib/mysql';
const db = { image: 'mysql:8', volumes: [`data:${data}`] };
const change = (value: number) => ({ db: { ...db, environment: { VALUE: value } } });
const warning = /^WARNING: the first start of app_db was/m;
const accept = 'tscluster service accept-first-start app_db';

/**
 * Makes a cluster on which the next containers of MySQL make the first starts in `planned`. Each of
 * them fails, unless its state says otherwise.
 */
async function makeScene(...planned: object[]) {
  const { controller } = MemoryExecutor.prototype;
  const spy = vi.spyOn(MemoryExecutor.prototype, 'controller').mockImplementation(function (task, dependencies) {
    const real = controller.call(this, task, dependencies);
    const { Image, Mounts: [mount] = [] } = task.spec.ContainerSpec;
    const facts = {};
    return {
      ...real,
      start: async (signal) => {
        await real.start(signal);
        const plan = Image.startsWith('mysql') ? planned.shift() : undefined;
        if (plan === undefined) return;
        const volume = mount.Type === 'volume' ? mount.Source : undefined;
        const firstStart = { state: 'cut', target: data, volume, hasScripts: true, isCertain: true, ...plan };
        Object.assign(facts, { firstStart });
        if (firstStart.state === 'cut') this.exit(task.id, 3);
      },
      status: async () => real.status().then((status) => status && { ...status, ...facts }),
    };
  });
  onTestFinished(() => spy.mockRestore());
  const scene = await Scene.make();
  const deploy = (services: object, flags = '', shell = scene.shell) =>
    shell.run(
      `stack deploy --resolve-image never ${flags} -c - app`,
      JSON.stringify({ services, volumes: { data: {}, other: {} } }),
    );
  return { scene, planned, deploy };
}

/** Returns the commands that the output prints below this heading. */
function listCommands(stderr: string, heading: string): readonly string[] {
  return new RegExp(`^  ${heading}.*\n((?: {6}.*\n)+)`, 'm').exec(stderr)[1].match(/tscluster.*/g);
}

test('each deploy that creates or changes the database fails, and other commands go through', async () => {
  const { scene, deploy } = await makeScene({});
  const failure = { code: 1, stderr: expect.stringMatching(/app_db: Error: the database may be incomplete/) };
  expect(await deploy({ db })).toMatchObject(failure);
  for (const services of [{ db }, { db, web: { image: 'web' } }])
    expect(await deploy(services)).toMatchObject({ code: 0, stderr: expect.stringMatching(warning) });
  for (const line of ['service scale app_db=1', 'service update --label-add a=b app_db', 'service restart app_db'])
    expect(await scene.sh(line)).not.toContain('first start');
  await scene.sh('update --task-history-limit 1', 'service restart app_db');
  scene.leap(25 * 3_600_000);
  expect(await deploy(change(1))).toMatchObject(failure);
  await scene.sh('stack rm --detach=false app');
  expect(await deploy({ db })).toMatchObject(failure);
  await scene.sh('stack rm --detach=false app');
  const renamed = await scene.shell.run(`service create --no-resolve-image --mount src=app_data,dst=${data} mysql:8`);
  expect(renamed).toMatchObject({ code: 1, stderr: expect.stringContaining('the database may be incomplete') });
});

test('the printed acceptance lasts, restarts nothing, and covers no later interruption', async () => {
  const { scene, planned, deploy } = await makeScene({});
  const { stderr } = await deploy({ db });
  expect(listCommands(stderr, 'To keep the database')).toEqual([accept]);
  await scene.runs('app_db');
  const before = scene.view.serviceByName('app_db');
  await scene.sh(accept);
  expect([scene.view.serviceByName('app_db'), scene.found('first-start-cut')]).toEqual([before, undefined]);
  // A PostgreSQL that its node refuses to start repeats the report.
  planned.push({ isRepeated: true });
  await scene.shell.run('service restart app_db');
  const success = { code: 0, stderr: expect.not.stringContaining('first start') };
  expect(await deploy(change(1))).toMatchObject(success);
  await scene.sh('stack rm --detach=false app');
  expect(await deploy({ db })).toMatchObject(success);
  expect(await scene.sh(accept)).toContain('has no interrupted first start');

  scene.world.files.giveUp('app_data', {});
  await scene.sh('stack rm --detach=false app', 'volume rm app_data');
  planned.push({});
  expect(await deploy({ db })).toMatchObject({ code: 1, stderr: expect.stringMatching(warning) });
});

test('the printed commands begin anew, also after the volume has moved', async () => {
  const { scene, deploy } = await makeScene({});
  await deploy({ db });
  await scene.runs('app_db');
  const other = scene.nodesOf('app_db')[0] === 'a1' ? 'a2' : 'a1';
  await scene.sh(`volume move app_data ${other}`);
  const { code, stderr } = await deploy(change(1));
  const commands = listCommands(stderr, 'To begin anew');
  expect([code, commands]).toEqual([1, expect.arrayContaining([`tscluster volume rm --node ${other} app_data`])]);
  scene.world.files.giveUp('app_data', {});
  // Only a real host exports a volume: test/e2e/first-start.test.ts.
  await scene.sh(...commands.filter((command) => !command.includes('export')));
  expect(await deploy(change(1))).toMatchObject({ code: 0, stderr: expect.not.stringContaining('first start') });
});

test('a restore of the volume ends the failures', async () => {
  const { scene, planned, deploy } = await makeScene();
  await deploy({ db });
  await scene.setUpBackups();
  await scene.sh('service stop app_db', 'backups run');
  const text = scene.world.files.holdersOf('app_data')[0].volumes.disk.contents.get('app_data');
  planned.push({});
  await scene.shell.run('service start app_db');
  expect(await deploy(change(1))).toMatchObject({ code: 1 });
  scene.world.files.giveUp('app_data', { text });
  await scene.sh('service stop app_db', 'volume restore --force app_data', 'service start app_db');
  expect(await deploy(change(2))).toMatchObject({ code: 0 });
});

test('a bind fails deploys until a first start finds its folder empty', async () => {
  const { scene, planned, deploy } = await makeScene({});
  const bound = { db: { ...db, volumes: [`/srv/db:${data}`] } };
  expect(await deploy(bound)).toMatchObject({ code: 1, stderr: expect.stringContaining("move the folder's files") });
  await scene.sh('service rm app_db');
  expect(await deploy(bound)).toMatchObject({ code: 1 });
  await scene.sh('service stop app_db', 'service rm app_db');
  planned.push({ state: 'over' });
  expect(await deploy(bound)).toMatchObject({ code: 0, stderr: expect.not.stringContaining('first start') });
});

test('a sidecar on the volume deploys', async () => {
  const { deploy } = await makeScene({});
  await deploy({ db });
  const backup = { image: 'web', command: ['/backup.sh'], volumes: ['data:/from:ro'] };
  expect(await deploy({ db, backup })).toMatchObject({ code: 0 });
});

test('a mark that 0.8.0 has stored fails no deploy, since its task may have been a sidecar', async () => {
  const { deploy } = await makeScene({ isCertain: undefined });
  for (const services of [{ db }, change(1)]) {
    const { code, stderr } = await deploy(services);
    expect([code, stderr.includes(accept)]).toEqual([0, false]);
  }
});

test('a limited access accepts the first start of its own database only', async () => {
  const { scene, deploy } = await makeScene({});
  await deploy({ db });
  await scene.sh('access create ci --stack app', 'access create other --stack shop');
  const actAs = (name: string) =>
    new Shell(scene.world, [...scene.view.list('access')].find((one) => one.name === name).id);
  expect(await actAs('other').run(accept)).toMatchObject({ code: 1 });
  expect(await deploy(change(1), '', actAs('ci'))).toMatchObject({ code: 1, stderr: expect.stringContaining(accept) });
  expect(await actAs('ci').run(accept)).toMatchObject({ code: 0 });
  expect(await deploy(change(2), '', actAs('ci'))).toMatchObject({ code: 0 });
});

test('the last words after an interrupted first start with a dependant do not deny the failure', async () => {
  const { deploy } = await makeScene({});
  const app = { image: 'web', depends_on: { db: { condition: 'service_healthy' } } };
  const services = { db: { ...db, healthcheck: { test: 'true' } }, app };
  const { code, stderr } = await deploy(services, '--rollback-on-failure');
  expect([code, ...stderr.trimEnd().split('\n').slice(-4)]).toEqual([
    1,
    '      tscluster service rm app_db',
    'Until you begin anew, app_app may start on the incomplete database',
    expect.stringMatching(/^Not undone: app_db is new, and stays/),
    expect.stringMatching(/^Not undone: app_app is new, and stays/),
  ]);
});

test.each(['rollback', 'continue'])('it fails an update whose failure action is %s', async (action) => {
  const { planned, deploy } = await makeScene();
  const settings = { deploy: { update_config: { failure_action: action } } };
  const earlier = { ...db, ...settings, volumes: [`other:${data}`] };
  await deploy({ db: earlier });
  planned.push({});
  const { code, stderr } = await deploy({ db: { ...db, ...settings } }, '--leave-volume app_other');
  expect([code, stderr.match(new RegExp(warning, 'gm'))?.length]).toEqual([1, 1]);
  expect(stderr.includes('rolled back')).toBe(action === 'rollback');
  const back = await deploy({ db: { ...earlier, environment: { VALUE: 1 } } }, '--leave-volume app_data');
  expect(back.code, back.stderr).toBe(0);
});
