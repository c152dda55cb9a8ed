/** Every view names the data that a service will lose or may lack, and only that. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { MemoryExecutor } from '../../src/worker/executor/memory.ts';
import { Screen } from '../support/screen.ts';
import { Scene } from './scene.ts';

const data = '/var/lib/postgresql/data';
const codes = ['first-start-cut', 'volume-anonymous', 'data-at-risk'];

/**
 * Makes a cluster in which the images of WordPress and Redis have a `VOLUME`. While `cuts` has an entry, the next
 * container of that image fails in its first start.
 */
async function makeScene() {
  const cuts = new Map<string, object>();
  const { controller } = MemoryExecutor.prototype;
  const spy = vi.spyOn(MemoryExecutor.prototype, 'controller').mockImplementation(function (task, dependencies) {
    const real = controller.call(this, task, dependencies);
    const name = task.spec.ContainerSpec.Image.replace(/:.*/, '');
    const facts = {};
    return {
      ...real,
      start: async (signal) => {
        await real.start(signal);
        const cut = cuts.get(name);
        if (!cuts.delete(name)) return;
        Object.assign(facts, { firstStart: { state: 'cut', target: data, volume: 'app_data', ...cut } });
        this.exit(task.id, 3);
      },
      status: async () => real.status().then((status) => status && { ...status, ...facts }),
    };
  });
  onTestFinished(() => spy.mockRestore());
  const scene = await Scene.make();
  for (const { volumes } of scene.world.agents)
    volumes.disk.imageVolumes.set('wordpress:latest', { '/var/www/html': '' }).set('redis:latest', { '/data': '' });
  const deploy = (services: object, flags = '--wait', more = {}) =>
    scene.shell.run(
      `stack deploy --resolve-image never ${flags} -c - app`,
      JSON.stringify({ services, volumes: { data: {}, other: {} }, ...more }),
    );
  const listLosses = () =>
    scene.listProblems().flatMap(({ code, level, text }) => (codes.includes(code) ? `${level} ${code}: ${text}` : []));
  const getVolume = (service: string) =>
    `${[...scene.view.tasksOfService(scene.view.serviceByName(service).id)].at(-1).id}-0`;
  return { scene, cuts, deploy, listLosses, getVolume };
}

const db = { image: 'postgres:16', volumes: [`data:${data}`] };

test('a cut first start with init scripts fails the command that began it, and no later one', async () => {
  const { scene, cuts, deploy, listLosses } = await makeScene();
  cuts.set('postgres', { hasScripts: true });
  const { code, stderr } = await deploy({ db }, '--wait --quiet');
  expect(code).toBe(1);
  expect(stderr).toMatch(
    /init scripts may not have finished, and will not run again.*volume export.*volume rm --node/s,
  );
  expect(await deploy({ db })).toMatchObject({ code: 0, stderr: expect.not.stringContaining('first start') });
  for (const line of ['service scale app_db=1', 'service update --label-add a=b app_db', 'service restart app_db'])
    expect(await scene.sh(line)).not.toContain('first start');
  expect(listLosses()).toEqual([expect.stringMatching(/^advice first-start-cut: .*volume "app_data"/)]);
  expect(await scene.sh('service stop app_db')).not.toContain('first start');
});

test('the last words after a cut first start with a dependant do not deny the failure', async () => {
  const { cuts, deploy } = await makeScene();
  cuts.set('postgres', { hasScripts: true });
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

test('a cut first start without init scripts only warns', async () => {
  const { cuts, deploy } = await makeScene();
  cuts.set('postgres', {});
  expect(await deploy({ db })).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/^WARNING: the first start of app_db was cut short/m),
  });
});

test.each(['rollback', 'continue'])('a cut first start fails an update whose failure action is %s', async (action) => {
  const { cuts, deploy } = await makeScene();
  const settings = { deploy: { update_config: { failure_action: action } } };
  await deploy({ db: { ...db, ...settings, volumes: [`other:${data}`] } });
  cuts.set('postgres', { hasScripts: true });
  const { code, stderr } = await deploy({ db: { ...db, ...settings } }, '--wait --leave-volume app_other');
  expect([code, stderr.match(/was cut short/g)?.length]).toEqual([1, 1]);
  expect(stderr.includes('rolled back')).toBe(action === 'rollback');
});

test("a drain, the backups and the list of problems name a volume that is not kept, and not a cache's", async () => {
  const { scene, deploy, listLosses, getVolume } = await makeScene();
  const wp = { image: 'wordpress', deploy: { update_config: { order: 'start-first' } } };
  await deploy({ wp, cache: { image: 'redis' } });
  for (const name of ['app_wp', 'app_cache'])
    scene.host(scene.nodesOf(name)[0]).volumes.disk.contents.set(getVolume(name), 'text');
  await scene.world.pass(2_000);
  const [[node], first] = [scene.nodesOf('app_wp'), getVolume('app_wp')];
  expect(listLosses()).toEqual([expect.stringMatching(/^advice volume-anonymous: app_wp .* \/var\/www\/html /)]);
  expect((await deploy({ wp: { ...wp, user: '1' } }, '--dry-run')).stderr).toMatch(
    new RegExp(`^WARNING: .*volume export ${first} `, 'm'),
  );
  await scene.setUpBackups();
  expect((await scene.sh('backups ls')).match(/no backup covers.*/g)).toEqual([
    expect.stringContaining('app_wp writes to the anonymous volume at /var/www/html'),
  ]);
  const forecast = (name: string) => scene.sh(`node update --dry-run --availability drain ${name}`);
  expect(await forecast(node)).toContain(
    'app_wp will start elsewhere without the files that it has here in /var/www/html',
  );
  expect(await forecast(scene.nodesOf('app_cache')[0])).not.toContain('app_cache will');
  expect(await scene.sh(`node update --availability drain --detach=false ${node}`)).toMatch(
    new RegExp(`app_wp.1 has left its files in /var/www/html behind.*volume export ${first} `),
  );

  const earlier = new RegExp(`files of an earlier task.*volume export ${first} `, 's');
  expect(listLosses()).toEqual([expect.stringMatching(earlier)]);
  const screen = new Screen(200, 24);
  await scene.shell.run('volume ls', undefined, { stdout: screen });
  expect((await screen.read()).find((line) => line.includes(first))).toContain('app_wp.1 (ended) at /var/www/html');
  expect(await scene.sh('volume ls')).not.toContain('(ended)');
  expect(await scene.sh('volume prune -f')).toContain(`kept ${first} on ${node}`);
  expect(await scene.sh('volume prune -f --all')).not.toContain('kept');
});

const files = { image: 'web', volumes: ['data:/files'] };

test.each<[string, object, RegExp | undefined]>([
  [
    'two writers',
    { a: { ...files, deploy: { update_config: { order: 'start-first' } } } },
    /write to volume "app_data" at once/,
  ],
  ['a database with start-first', { db: { ...db, deploy: { update_config: { order: 'start-first' } } } }, undefined],
  ['a global service', { a: { ...files, deploy: { mode: 'global' } } }, undefined],
])("a deploy's warning of %s stays as advice if it foretells a loss", async (_, services, warning) => {
  const { deploy, listLosses } = await makeScene();
  const { stderr } = await deploy(services, '-d');
  expect(stderr).toMatch(warning ?? /./);
  expect(listLosses()).toEqual(warning ? [expect.stringMatching(new RegExp(`^advice .*${warning.source}`))] : []);
});

test('a deploy notes that a database keeps its old password, unless the volume is new too', async () => {
  const { scene } = await makeScene();
  const notes = async (service: object, content = 'first') => {
    const file = JSON.stringify({
      services: { db: { ...db, secrets: ['pw', 'tls'], ...service }, web: { image: 'web', ...service, volumes: [] } },
      volumes: { data: {}, other: {} },
      secrets: { pw: { environment: 'PW' }, tls: { environment: 'TLS' } },
    });
    const env = { TSCLUSTER_HOST: `unix://${scene.shell.dir}/api.sock`, PW: content.split(' ')[0], TLS: content };
    const { code, stderr } = await scene.shell.run(
      'stack deploy --resolve-image never --wait --leave-volume app_data -c - app',
      file,
      { env },
    );
    expect([code, stderr]).toEqual([0, expect.not.stringContaining('hush')]);
    return stderr.match(/\w+(?= gets another .*keeps its old password.*docs\/databases.md)/g) ?? [];
  };
  const given = (POSTGRES_PASSWORD: string) => ({ environment: { POSTGRES_PASSWORD } });
  const inFile = { environment: { POSTGRES_PASSWORD_FILE: '/run/secrets/pw' } };
  expect([await notes(given('hush1')), await notes(given('hush1')), await notes(given('hush2'))]).toEqual([
    [],
    [],
    ['app_db'],
  ]);
  await notes(inFile);
  expect([await notes(inFile, 'first renewed'), await notes(inFile, 'second')]).toEqual([[], ['app_db']]);
  expect(await notes({ ...inFile, volumes: [`other:${data}`] }, 'third')).toEqual([]);
});
