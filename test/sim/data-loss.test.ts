/** Every view names the data that a service will lose or may lack, and only that. */
import { expect, test } from 'vitest';
import { Screen } from '../support/screen.ts';
import { Scene } from './scene.ts';

const data = '/var/lib/postgresql/data';
const codes = ['volume-anonymous', 'split', 'data-at-risk'];

/** Makes a cluster in which the images of WordPress and Redis have a `VOLUME`. */
async function makeScene() {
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
  return { scene, deploy, listLosses, getVolume };
}

const db = { image: 'postgres:16', volumes: [`data:${data}`] };

test("a drain, the backups and the list of problems name a volume that is not kept, and not a cache's", async () => {
  const { scene, deploy, listLosses, getVolume } = await makeScene();
  const wp = { image: 'wordpress', deploy: { update_config: { order: 'start-first' } } };
  await deploy({ wp, cache: { image: 'redis' } });
  for (const name of ['app_wp', 'app_cache'])
    scene.host(scene.nodesOf(name)[0]).volumes.disk.contents.set(getVolume(name), 'text');
  await scene.world.pass(2_000);
  const [[node], first] = [scene.nodesOf('app_wp'), getVolume('app_wp')];
  expect(listLosses()).toEqual([expect.stringMatching(/^advice volume-anonymous: app_wp .* \/var\/www\/html /)]);
  expect(await scene.sh('service ls')).toMatch(/^ADVICE: app_wp loses its files/m);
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

const startFirst = { deploy: { update_config: { order: 'start-first' } } };

test.each<[string, object, RegExp]>([
  ['two writers', { ...files, ...startFirst }, /^WARNING: .*write to volume "app_data" at once/m],
  ['a database with start-first', { ...db, ...startFirst }, /^WARNING: .*stops first in spite of/m],
  [
    'a global volume',
    { ...files, deploy: { mode: 'global', placement: { constraints: ['node.hostname==a4'] } } },
    /^WARNING: .*separate folder on each node/m,
  ],
  ['journald', { image: 'web', logging: { driver: 'journald' } }, /^WARNING: app_a: journald gets no fields/m],
])('only the deploy that brings %s warns of it', async (_, a, warning) => {
  const { scene, deploy, listLosses } = await makeScene();
  expect((await deploy({ a }, '-d')).stderr).toMatch(warning);
  expect((await deploy({ a: { ...a, user: '1' } }, '-d')).stderr).toBe('');
  expect(listLosses()).toEqual([]);
  for (const view of ['service ls', 'stack ls', 'service ps app_a'])
    expect(await scene.sh(view)).not.toMatch(/WARNING|ADVICE/);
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
