/** What `stop` and `start` bring back after an update has paused. */
import { expect, test } from 'vitest';
import { routesOf } from '../../../src/model/routes/routing.ts';
import { describeServer, Rig } from './rig.ts';

function openWeb(more: object = {}, order = 'start-first'): Promise<Rig> {
  const web = describeServer('web:1', { secrets: ['pw'], ...more }, { order });
  return Rig.open({ web: { ...web, deploy: { ...web.deploy, replicas: 2 } } });
}

const withData = { volumes: ['/srv/web:/files'] };
const oldTasks = ['web:1 first', 'web:1 first'];

test.each([
  ['service', 'shop_web', 'start-first'],
  ['stack', 'shop', 'stop-first'],
])('"%s stop %s" and its start bring back the tasks that served (%s)', async (noun, name, order) => {
  const rig = await openWeb({}, order);
  expect((await rig.deploy({ web: 'bad:2' })).code).toBe(1);
  expect(await rig.run(`${noun} stop ${name}`)).toMatchObject({
    code: 0,
    text: expect.stringContaining('the update of shop_web had paused, so it returns to revision 1'),
  });
  expect(await rig.run(`${noun} start ${name}`)).toMatchObject({ code: 0, started: ['web:1'] });
  expect(rig.listServing('web')).toEqual(oldTasks);
  expect(await rig.read('stack history --format {{.Outcome}} shop')).toMatch(/^failed/);
});

test('a deploy to the stopped service takes effect at its start, also with the version that had paused', async () => {
  const rig = await openWeb();
  rig.refuse('web:2', 'web');
  await rig.deploy({ web: 'web:2' });
  await rig.run('stack stop shop');
  rig.refused.clear();
  await rig.deploy();
  expect(await rig.run('stack start shop')).toMatchObject({ code: 0, started: ['web:2'] });
});

test('old code does not return to data on which the new code has started, until the user says so', async () => {
  const rig = await openWeb(withData, 'stop-first');
  await rig.deploy({ web: 'bad:2' });
  expect(rig.listServing('web')).toEqual(['web:1 first']);
  const { text } = await rig.run('service stop shop_web');
  await rig.run('service start -d shop_web');
  await rig.settle();
  expect(rig.getService('web').spec.TaskTemplate.ContainerSpec.Image).toBe('bad:2');
  expect(rig.listRunning()).not.toContain('web:1');
  expect((await rig.run(/run "tscluster (.*)"/.exec(text)[1])).code).toBe(0);
  expect(rig.listServing('web')).toEqual(oldTasks);
});

test('nor does old code return to a kept volume on which the new code has started', async () => {
  const folder = '/var/lib/postgresql/data';
  // Only a database keeps the volumes of several replicas.
  const db = describeServer('postgres:16', { volumes: [folder] });
  const rig = await Rig.open({ db: { ...db, deploy: { ...db.deploy, replicas: 2 } } });
  for (const { executor, programs, volumes } of rig.world.agents)
    for (const id of executor.running())
      volumes.disk.contents.set(volumes.disk.findAt(programs.starts.get(id).task, folder), 'rows');
  await rig.settle(5_000);
  expect(rig.getService('db').keptVolumes).toHaveLength(2);
  rig.refuse('postgres:17', 'db');
  expect((await rig.deploy({ db: 'postgres:17' })).started).toEqual(['postgres:17']);
  expect(rig.listServing('db')).toEqual(['postgres:16']);
  await rig.run('service stop shop_db');
  rig.refused.clear();
  expect(await rig.run('service start shop_db')).toMatchObject({ code: 0, started: ['postgres:17'] });
});

test('a service with data returns if the new code has never started', async () => {
  const rig = await openWeb(withData, 'stop-first');
  await rig.deploy({ web: 'absent:2' });
  await rig.run('service stop shop_web');
  expect((await rig.run('service start shop_web')).code).toBe(0);
  expect(rig.listServing('web')).toEqual(oldTasks);
});

test('the old code keeps the size, the password and the rules of its routes, at its own ports', async () => {
  const route = { host: 'shop.test', port: 80, tls: 'off' };
  const rig = await openWeb({ 'x-routes': [route], ports: ['8080:80'] });
  Object.assign(rig.services.web, { 'x-routes': [{ ...route, port: 81, allow: ['10.0.0.0/8'] }], ports: ['8080:81'] });
  await rig.deploy({ web: 'absent:2' });
  await rig.run('secret update shop_pw -', 'second');
  await rig.run('service scale -d shop_web=3');
  await rig.run('service stop shop_web');
  await rig.run('service start shop_web');
  const { spec } = rig.getService('web');
  expect(rig.listServing('web')).toEqual(Array(3).fill('web:1 second'));
  expect(routesOf(spec)).toMatchObject([{ port: 80, allow: ['10.0.0.0/8'] }]);
  expect(spec.EndpointSpec.Ports).toMatchObject([{ PublishedPort: 8080, TargetPort: 80 }]);
});

test('a mistyped password goes', async () => {
  const rig = await openWeb();
  rig.refuse('typo', 'web');
  await rig.run('secret update shop_pw -', 'typo');
  await rig.run('service stop shop_web');
  await rig.run('service start shop_web');
  expect(rig.listServing('web')).toEqual(oldTasks);
});

test('a stop during an update that has not paused keeps the new version', async () => {
  const rig = await openWeb();
  await rig.deploy({ web: 'web:2' }, '-d');
  await rig.run('service stop shop_web');
  expect(await rig.run('service start shop_web')).toMatchObject({ code: 0, started: ['web:2'] });
});
