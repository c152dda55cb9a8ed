/** The leader judges what a write leaves whoever sends it, and never the way back. */
import { expect, test, vi } from 'vitest';
import { parse } from 'yaml';
import { questionsMax } from '../../src/manager/controlapi/services/inquiry.ts';
import { NodeStreams } from '../../src/manager/node-streams.ts';
import type { ServiceSpec } from '../../src/model/spec.ts';
import { bind, makeApp, plain, readFlags, site } from './left-data-app.ts';
import type { Scene } from './scene.ts';
import { Shell } from './shell.ts';

/** Calls the leader as a program would. Returns the message of an error. */
async function call(scene: Scene, method: string, request: object): Promise<string> {
  let outcome: string | undefined;
  void scene.world
    .leader()
    .process.manager.backend.call(method, request)
    .then(
      () => (outcome = 'done'),
      (error: Error) => (outcome = error.message),
    );
  await scene.until('the call ends', () => outcome !== undefined);
  return outcome;
}

function change(scene: Scene, Mounts: readonly object[], Labels = {}) {
  const { id, meta, spec } = scene.view.serviceByName('app_a');
  const TaskTemplate = { ...spec.TaskTemplate, ContainerSpec: { ...spec.TaskTemplate.ContainerSpec, Mounts } };
  return {
    id,
    version: meta.version,
    spec: { ...spec, Labels: { ...spec.Labels, ...Labels }, TaskTemplate } as ServiceSpec,
  };
}

/** Counts the leader's questions about files while `act` runs. */
async function countQuestions(act: () => Promise<unknown>): Promise<number> {
  using spy = vi.spyOn(NodeStreams.prototype, 'request');
  await act();
  return spy.mock.calls.filter(([, { kind }]) => kind === 'findFiles' || kind === 'listVolumes').length;
}

test('service update is refused, and each way on that it prints works', async () => {
  const app = await makeApp();
  const update = (flags: string) => app.scene.shell.run(`service update --no-resolve-image ${flags} app_a`);
  const pass = async (flags: string) => expect(await update(flags)).toMatchObject({ code: 0 });
  await app.deploy(site);
  await app.write('text');
  const other = '--mount-add source=other,target=/d';
  expect((await update(`--dry-run ${other}`)).code).toBe(1);
  const { code, stderr } = await update(other);
  expect(code).toBe(1);
  await pass(/give (--mount-add \S+)/.exec(stderr)[1]);
  expect(app.read()).toBe('text');
  await app.follow((await update(other)).stderr, () => pass(other));
  expect(app.read()).toBe('text');
  const refusal = (await update('--mount-rm /d')).stderr;
  for (const consent of [readFlags(refusal), /--label-add \S+/.exec(refusal)[0]]) {
    await pass(`--mount-rm /d ${consent}`);
    await app.scene.sh('service rollback app_a');
    expect(app.read()).toBe('text');
  }
  await pass('--leave-volume other');
  expect((await update('--mount-rm /d')).code, 'the consent has ended').toBe(1);
});

test('--leave-volume refuses a name that is no volume, with any client, and takes the right one twice', async () => {
  const app = await makeApp();
  const { scene } = app;
  await app.deploy({ a: site, b: site });
  const [name, other] = [await app.write('text'), await app.write('other', '/d', app.tasks('app_b')[0])];
  const refusal = /no volume or node path \S+ to leave/;
  for (const wrong of ['/d', 'd', `${name},x`])
    expect(await app.refuse({ a: site, b: site }, `--leave-volume ${wrong}`)).toMatch(
      new RegExp(`${refusal.source}.*${name}`),
    );
  for (const line of [
    'service update --no-resolve-image --leave-volume /d app_a',
    'service update --no-resolve-image --dry-run --leave-volume /d app_a',
    `service update --no-resolve-image --leave-volume ${other} app_a`,
    'service create --no-resolve-image --leave-volume /d site:1',
  ])
    expect(await scene.shell.run(line), line).toMatchObject({ code: 1, stderr: expect.stringMatching(refusal) });
  expect(await call(scene, 'service.update', change(scene, [], { 'tscluster.leave-volume': 'd' }))).toMatch(refusal);
  expect(app.read()).toBe('text');
  for (const _ of ['first', 'again']) await app.deploy({ a: site, b: site }, `--leave-volume ${name}`);
  expect(app.read()).toBe('');
});

test('a deploy that has left a bind mount can be repeated', async () => {
  const app = await makeApp();
  await app.deploy(plain(bind('/srv/old')));
  app.fill('/srv/old');
  for (const _ of ['first', 'again']) await app.deploy(plain(bind('/srv/new')), '--leave-volume /srv/old');
});

test('service create does not hide the kept volume of a removed service', async () => {
  const app = await makeApp();
  const create = (flags: string) => app.scene.shell.run(`service create --no-resolve-image --name web ${flags} site:1`);
  await create('');
  const name = await app.write('text', '/d', app.tasks('web')[0]);
  await app.scene.sh('service rm web');
  const other = '--mount source=other,target=/d';
  const { code, stderr } = await create(other);
  expect(code).toBe(1);
  await create(/give (--mount \S+)/.exec(stderr)[1]);
  expect(app.read('/d', 'web')).toBe('text');
  await app.scene.sh('service rm web');
  await create(`${other} ${readFlags(stderr)}`);
  expect([app.read('/d', 'web'), app.holds(name, 'text')]).toEqual(['', true]);
});

test('a write that claims to be a step of a deploy is judged too, and so is the plan of an earlier client', async () => {
  const app = await makeApp();
  const { scene } = app;
  await app.deploy(plain('d:/d'));
  await app.write('text');
  const step = { Number: 2, Step: 1, Next: '', Removed: [] };
  const refusal = await call(scene, 'service.update', { ...change(scene, []), step });
  expect(refusal).toContain('would start without its files');
  expect(await call(scene, 'service.update', { ...change(scene, []), step, leaves: ['other'] })).toBe(refusal);
  expect(await call(scene, 'plan.check', { stack: 'app', services: [change(scene, [])] })).toContain(refusal);
  const labels = parse(/write (\S+ \S+) under the service's deploy.labels/.exec(refusal)[1]);
  expect(await call(scene, 'service.update', { ...change(scene, [], labels), step })).toBe('done');
});

test('no rollback, start, restart, scaling or move is judged, or asks a node', async () => {
  const app = await makeApp();
  const { scene } = app;
  await app.deploy(plain('d:/d'));
  await app.write('first');
  await app.deploy(plain('e:/d'), '--leave-volume app_d');
  await app.write('second');
  const texts: unknown[] = [];
  const { previousSpec, id } = scene.view.serviceByName('app_a');
  const asked = await countQuestions(async () => {
    expect(await call(scene, 'service.dryRun', { id, spec: previousSpec, isRollback: true })).toBe('done');
    for (const line of ['stack rollback app', 'service rollback --to 2 app_a', 'service update --rollback app_a']) {
      await scene.sh(line);
      texts.push(app.read());
    }
    await scene.sh('service stop app_a', 'service start app_a', 'service restart app_a');
    await scene.sh('service scale app_a=0', 'service scale app_a=1');
    await app.deploy({ ...plain('d:/d'), environment: { A: 'b' } });
  });
  expect([asked, ...texts, app.read()]).toEqual([0, 'first', 'second', 'first', 'first']);
  const failing = { a: plain('e:/d'), b: { image: 'bad' } };
  const { stderr } = await app.send(failing, '--leave-volume app_d --rollback-on-failure');
  expect(stderr).not.toMatch(/has files|nothing was rolled back/);
  await scene.sh(`task move --without-data --node ${app.tasks()[0].nodeId === 'a2' ? 'a3' : 'a2'} app_a.1`);
});

test('a write that leaves no place asks no node, and one that does asks only the node with the files', async () => {
  const app = await makeApp();
  const { scene } = app;
  await app.deploy(plain('d:/d'));
  await app.write('text');
  const update = (flags: string) => () => scene.sh(`service update --no-resolve-image ${flags} app_a`);
  const writes = {
    variable: update('--env-add A=b'),
    'added volume': update('--mount-add source=added,target=/added'),
    consent: update('--mount-rm /added --leave-volume added'),
    'deployed variable': () => app.deploy({ ...plain('d:/d'), environment: { B: 'c' } }),
    'deployed volume': () => app.deploy(plain('d:/d', 'e:/e')),
    'moved mount': () => app.deploy(plain('d:/moved', 'e:/e')),
    'new service': () => app.deploy({ a: plain('d:/moved', 'e:/e'), b: plain() }),
    'dropped empty volume': update('--mount-rm /e'),
    'refused removal': () => call(scene, 'service.update', change(scene, [])),
  };
  const counts: Record<string, number> = {};
  for (const [name, write] of Object.entries(writes)) counts[name] = await countQuestions(write);
  const asking = Object.entries(counts).filter(([, count]) => count > 0);
  expect(Object.fromEntries(asking)).toEqual({ 'dropped empty volume': 1, 'refused removal': 1 });
  expect(app.read('/moved')).toBe('text');
});

test('a wrong spec asks no node, and no write asks without a bound', async () => {
  const app = await makeApp();
  const { scene } = app;
  const Mounts = Array.from({ length: 900 }, (_, at) => ({ Type: 'bind', Source: `/srv/${at}`, Target: `/d${at}` }));
  await app.deploy({ ...plain(bind('/srv/old')), deploy: { replicas: 0 } });
  expect(await call(scene, 'service.update', change(scene, Mounts))).toBe('done');
  expect(
    await countQuestions(() => call(scene, 'service.update', change(scene, [{ Type: 'odd', Target: '/d' }]))),
  ).toBe(0);
  expect(await countQuestions(() => call(scene, 'service.update', change(scene, [])))).toBe(questionsMax);
});

test('a limited access is judged alike, and learns nothing of other stacks', async () => {
  const app = await makeApp();
  const { scene } = app;
  await scene.sh('access create ci --stack app');
  const asLimited = { shell: new Shell(scene.world, [...scene.view.list('access')][0].id) };
  const routed = { ...plain('secret:/d'), 'x-routes': ['a.test:80,tls=off'] };
  await app.deploy({ a: routed }, '', { secret: {} }, { stack: 'other' });
  await app.write('theirs', '/d', app.tasks('other_a')[0]);
  await app.deploy({ a: plain('d:/d'), b: site }, '', undefined, asLimited);
  await app.write('text');
  const kept = await app.write('kept', '/d', app.tasks('app_b')[0]);
  const next = { a: plain(), c: site };
  const refusal = await app.refuse(next, '--prune', undefined, asLimited);
  expect(readFlags(refusal).split(' ')).toEqual(expect.arrayContaining(['app_d', kept]));
  const limitedTo = [...scene.view.list('access')][0].id;
  const { spec } = change(scene, []);
  const services = [{ spec: { ...spec, Name: 'app_new' } }];
  expect(await call(scene, 'plan.check', { limitedTo, stack: 'app', strays: ['other_a'], services })).toBe('done');
  await app.deploy(next, `--prune ${readFlags(refusal)}`, undefined, asLimited);
  await scene.sh('access update ci --allow-add domain=a.test');
  const taken = await app.refuse({ ...next, web: { ...routed, volumes: [] } }, '', undefined, asLimited);
  expect([taken.includes('already in use'), taken.includes('secret')]).toEqual([true, false]);
});
