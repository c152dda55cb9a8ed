/** A service that comes back after its removal is judged like an update of it. */
import { expect, test, vi } from 'vitest';
import { Inquiry } from '../../src/manager/controlapi/services/inquiry.ts';
import * as writes from '../../src/manager/writes/removed.ts';
import { listRemoved, listSurplus, measureRecord, removedBytesMax } from '../../src/model/volumes/removed.ts';
import { bind, db, makeApp, pg, plain, readFlags, site } from './left-data-app.ts';
import type { Scene } from './scene.ts';
import { Shell } from './shell.ts';

const remove = 'stack rm --detach=false app';
const listNames = ({ view }: Scene) => listRemoved(view.cluster()).map(({ spec }) => spec.Name);

test('after stack rm, no mount with files is dropped, under the same name or a new one', async () => {
  const app = await makeApp();
  const first = plain('d:/d', 'e:/e', bind('/srv/old', '/b'));
  await app.deploy(first);
  await app.write('text');
  await app.write('more', '/e');
  app.fill('/srv/old');
  await app.scene.sh(remove);
  const rest = plain('e:/e', bind('/srv/old', '/b'));
  await app.expectRefused('app_d', { removed: rest, renamed: { b: rest } });
  await app.expectRefused('/srv/old', {
    removed: plain('d:/d', 'e:/e'),
    replaced: plain('d:/d', 'e:/e', bind('/srv/new', '/b')),
    renamed: { b: plain('d:/d', 'e:/e') },
  });
  await app.expectPassing({ same: first, renamed: { b: first }, 'a worker': { a: first, b: plain() } });
  await app.deploy({ b: rest }, readFlags(await app.refuse({ b: rest })));
  expect([listNames(app.scene), app.read('/e', 'app_b'), app.holds('app_d', 'text')]).toEqual([[], 'more', true]);
});

test('two stacks whose services have the same name each keep their own record', async () => {
  const app = await makeApp();
  const [ours, theirs, other] = [{ eu_a: plain('d:/d') }, { a: plain('d:/d') }, { stack: 'app_eu' }];
  await app.deploy(ours);
  await app.write('ours', '/d', app.tasks('app_eu_a')[0]);
  await app.scene.sh(remove);
  await app.deploy(theirs, '', { d: {} }, other);
  await app.write('theirs', '/d', app.tasks('app_eu_a')[0]);
  await app.scene.sh('stack rm --detach=false app_eu');
  await app.expectRefused('app_d', { removed: { eu_a: plain() } });
  await app.deploy(ours);
  expect(app.read('/d', 'app_eu_a')).toBe('ours');
});

test('a rename back to the name of an earlier record is judged as a rename', async () => {
  const app = await makeApp();
  await app.deploy({ b: plain('e:/d') });
  await app.scene.sh(remove);
  await app.deploy({ a: plain('d:/d') }, '--leave-volume app_e');
  await app.deploy({ a: plain('d:/d'), b: plain('e:/d') });
  await app.scene.sh('service rm app_b', 'service rm app_a');
  await app.deploy({ a: plain('d:/d') });
  await app.write('text');
  await app.scene.sh(remove);
  await app.expectRefused('app_d', { 'renamed back': { b: plain('e:/d') } });
});

test('a rename back is judged as a rename, although the two names had run side by side', async () => {
  const app = await makeApp();
  await app.deploy({ a: plain('d:/d') });
  await app.deploy({ b: plain('e:/d') });
  await app.write('text', '/d', app.tasks('app_b')[0]);
  await app.scene.sh('service rm app_a', remove);
  await app.expectRefused('app_e', { 'renamed back': { a: plain('d:/d') } });
  await app.expectPassing({
    same: { b: plain('e:/d') },
    'with the files': plain('e:/d'),
    both: { a: plain('d:/d'), b: plain('e:/d') },
  });
});

test('such a rename back is refused after a release and its rollback too, and passes with the printed flag', async () => {
  const app = await makeApp();
  await app.deploy({ a: plain('d:/d') });
  await app.deploy({ b: plain('e:/d') });
  await app.write('text', '/d', app.tasks('app_b')[0]);
  await app.scene.sh('service rm app_a');
  await app.deploy({ b: { ...plain('e:/d'), environment: { A: 'b' } } });
  await app.scene.sh('stack rollback app', remove);
  await app.deploy(plain('d:/d'), readFlags(await app.refuse(plain('d:/d'))));
  expect([app.tasks().length, app.holds('app_e', 'text')]).toEqual([1, true]);
});

test('the same file passes, whatever was left or pruned before stack rm', async () => {
  const app = await makeApp();
  const tmpfs = plain({ type: 'tmpfs', target: '/d' });
  await app.deploy({ a: plain('d:/d'), worker: plain('e:/d') });
  await app.write('text');
  await app.write('jobs', '/d', app.tasks('app_worker')[0]);
  await app.deploy(tmpfs, '--prune --leave-volume app_d');
  for (const _ of ['first', 'again']) {
    await app.scene.sh(remove);
    await app.deploy(tmpfs);
  }
  await app.expectRefused('app_e', { 'the worker returns': { a: tmpfs, worker: plain() } });
});

test('the same file passes although a worker that had left it was still running', async () => {
  const app = await makeApp();
  await app.deploy({ a: plain(), worker: plain('e:/d') });
  await app.write('jobs', '/d', app.tasks('app_worker')[0]);
  await app.scene.sh('service rm app_a', remove);
  await app.expectPassing({ same: plain() });
  await app.expectRefused('app_e', { 'a new name': { b: plain() } });
});

test('a kept volume that a renamed service had left is not asked for', async () => {
  const app = await makeApp();
  await app.deploy(site);
  const name = await app.write('text');
  await app.deploy({ ...site, deploy: { replicas: 0 } }, `--leave-volume ${name}`);
  await app.deploy({ b: site }, '--prune');
  await app.scene.sh(remove);
  await app.expectPassing({ same: { b: site }, renamed: { c: site } });
});

test("a database's folder is remembered, and none of its secrets", async () => {
  const app = await makeApp();
  const below = db(`d:${pg}`, { environment: { PGDATA: `${pg}/pgdata`, POSTGRES_PASSWORD: 'hunter2' } });
  const share = { driver_opts: { type: 'cifs', device: '//nas/files', o: 'addr=nas,username=me,password=hunter2' } };
  const files = { ...plain('e:/d'), command: ['serve', '--key=hunter2'], deploy: { labels: { key: 'hunter2' } } };
  const services = { a: below, kept: { image: 'postgres:18' }, files };
  await app.deploy(services, '-d', { d: {}, e: share });
  await app.scene.world.pass(30_000);
  await app.write('rows', pg);
  const name = await app.write('rows', '/var/lib/postgresql', app.tasks('app_kept')[0]);
  await app.scene.sh(remove);
  expect(listNames(app.scene)).toHaveLength(3);
  expect(JSON.stringify(app.scene.view.cluster())).not.toContain('hunter2');
  expect((await app.send(services, '--dry-run', { d: {}, e: share })).code).toBe(0);
  await app.expectRefused('app_d', { 'no PGDATA': { a: db(`d:${pg}`) } });
  await app.expectRefused(name, { 'an earlier major version': { kept: db() } });
});

test('a queue keeps its hostname through stack rm, also under a new name', async () => {
  const app = await makeApp();
  const queue = { image: 'rabbitmq:4', volumes: ['d:/var/lib/rabbitmq'] };
  await app.deploy({ queue });
  for (const _ of ['renamed', 'the same file']) {
    await app.scene.sh(remove);
    await app.deploy({ broker: queue });
    await app.deploy({ broker: queue });
    expect(app.tasks('app_broker').map(({ spec }) => spec.ContainerSpec.Hostname)).toEqual(['queue']);
    expect(app.scene.view.serviceByName('app_broker').revision ?? 1).toBe(1);
  }
  const read = (name: string) => app.scene.view.serviceByName(name).spec.TaskTemplate.ContainerSpec.Hostname;
  await app.scene.sh(remove);
  await app.deploy({ broker: { ...queue, hostname: 'broker' } });
  expect(read('app_broker'), 'the file decides').toBe('broker');
  const create = 'service create --no-resolve-image --mount source=mq,target=/var/lib/rabbitmq --name';
  await app.scene.sh(`${create} one rabbitmq:4`, 'service rm one', `${create} two rabbitmq:4`);
  expect(read('two')).toBe('one');
});

test('a preview comes and goes under a limited access, which learns nothing of other stacks', async () => {
  const app = await makeApp();
  const { scene } = app;
  await scene.sh('access create ci --stack app');
  const shell = new Shell(scene.world, [...scene.view.list('access')][0].id);
  await app.deploy(plain('hidden:/d'), '', { hidden: {} }, { stack: 'other' });
  await app.write('theirs', '/d', app.tasks('other_a')[0]);
  await scene.sh('stack rm --detach=false other');
  const theirs = '--name other_a --label com.docker.stack.namespace=other site:3';
  const { code, stderr } = await shell.run(`service create --no-resolve-image ${theirs}`);
  expect([code, stderr.includes('hidden')]).toEqual([1, false]);
  const services = { a: plain('d:/d'), web: plain(), b: site };
  await app.deploy(services, '', undefined, { shell });
  await app.write('text');
  await app.write('kept', '/d', app.tasks('app_b')[0]);
  await shell.ok(remove);
  expect(await app.refuse({ ...services, a: plain() }, '', undefined, { shell })).toContain('app_d');
  await app.deploy(services, '', undefined, { shell });
  await shell.ok('stack rm --volumes app');
  expect(listNames(scene)).toEqual(['other_a']);
  await app.deploy({ c: plain('e:/d') }, '', undefined, { shell });
});

test('a service without a record keeps its kept volume, and its named one from a new volume', async () => {
  const app = await makeApp();
  await app.deploy({ a: plain('d:/d'), b: { image: 'seeded:1' } });
  await app.write('text');
  const name = await app.write('kept', '/d', app.tasks('app_b')[0]);
  using _ = vi.spyOn(writes, 'rememberService').mockReturnValue();
  await app.scene.sh(remove);
  expect(listNames(app.scene)).toEqual([]);
  await app.expectRefused('app_d', { 'a new volume': plain('e:/d') });
  await app.expectRefused(name, { tag: { b: { image: 'seeded:2' } }, renamed: { c: { image: 'seeded:1' } } });
});

test('a large stack leaves a record of each service, and the oldest make room', async () => {
  const app = await makeApp();
  const keys = Array.from({ length: 40 }, (_, at) => `s${at}`);
  const services = Object.fromEntries(keys.map((key) => [key, { ...plain(`${key}:/d`), deploy: { replicas: 0 } }]));
  await app.deploy(services, '', Object.fromEntries(keys.map((key) => [key, {}])));
  await app.scene.sh(remove);
  const records = listRemoved(app.scene.view.cluster());
  expect(records).toHaveLength(keys.length);
  const many = Array.from({ length: 3_000 }, (_, at) => ({ ...records[0], removedAt: 10_000 + at }));
  const fitting = Math.floor(removedBytesMax / measureRecord(many[0]));
  expect(listSurplus(many).toReversed()).toEqual(many.slice(0, -fitting));
});

test("a secret's rotation is not judged", async () => {
  const app = await makeApp();
  const { scene } = app;
  await scene.shell.ok('secret create key -', 'first');
  await scene.sh('service create --no-resolve-image --name web --secret key site:1');
  const name = await app.write('text', '/d', app.tasks('web')[0]);
  const before = app.tasks('web')[0].id;
  using spy = vi.spyOn(Inquiry.prototype, 'see');
  await scene.shell.ok('secret update key -', 'second');
  await scene.until('the task is replaced', () => app.tasks('web').some(({ id }) => id !== before));
  expect([spy.mock.calls.length, app.read('/d', 'web'), app.holds(name, 'text')]).toEqual([0, 'text', true]);
});

test('a database that had just got replicas returns with them, though only the first has a volume', async () => {
  const app = await makeApp();
  await app.deploy(db(undefined, { 'x-sticky': false }));
  const name = await app.write('rows', pg);
  const three = db(undefined, { deploy: { replicas: 3 } });
  await app.deploy(three);
  await app.scene.sh(remove);
  await app.deploy(three);
  const first = app.tasks().find(({ slot }) => slot === 1);
  expect(first.spec.ContainerSpec.Mounts).toMatchObject([{ Source: name, Target: pg }]);
});
