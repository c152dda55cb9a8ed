import { expect, test } from 'vitest';
import { serialise } from '../../manager/store/snapshot.ts';
import { MemoryStore } from '../../manager/store/store.ts';
import { TaskState } from '../../model/task-state.ts';
import { describeUndone, listChangedImages } from './undone.ts';

const Mounts = [{ Type: 'volume', Source: 'data', Target: '/data' }];

function makeService(Name: string, Image: string, { mounts = [], ...spec } = {}) {
  const TaskTemplate = { ContainerSpec: { Image, Mounts: mounts } };
  return { id: Name, specVersion: 1, spec: { Name, Labels: {}, Mode: { Replicated: {} }, TaskTemplate, ...spec } };
}

async function makeView(rows: object) {
  const meta = { version: 1, createdAt: 0, updatedAt: 0 };
  const tables = Object.entries(rows).map(([table, list]) => ({ table, rows: list.map((row) => ({ ...row, meta })) }));
  const store = new MemoryStore({ now: () => 0 });
  await store.restore(serialise({ version: 1, tables }));
  return store.view;
}

async function describe(then: object, now: object) {
  return describeUndone(await makeView(then), { view: await makeView(now), tasks: [] });
}

const db = (image: string, more = {}) => makeService('db', image, { mounts: Mounts, ...more });
const job = { Mode: { ReplicatedJob: {} } };
const scheduled = { ...job, Labels: { 'tscluster.schedule': '@daily' } };

test.each([
  ['has a later image', db('pg:17'), [db('pg:18')], true],
  ['has the same image', db('pg:17'), [db('pg:17', { Labels: { a: 'b' } })], false],
  ['has only pinned its tag', db('pg:17'), [db(`pg:17@sha256:${'a'.repeat(64)}`)], false],
  ['has no data', makeService('db', 'pg:17'), [makeService('db', 'pg:18')], false],
  [
    'only reads its volume',
    db('a:1', { mounts: [{ ...Mounts[0], ReadOnly: true }] }),
    [makeService('db', 'a:2')],
    false,
  ],
  ['was renamed, with a later image', db('pg:17'), [makeService('store', 'pg:18', { mounts: Mounts })], true],
  [
    'shares its volume with a new service',
    db('pg:17'),
    [db('pg:17'), makeService('b', 'b', { mounts: Mounts })],
    false,
  ],
  ['is a migration', db('app:1', job), [db('app:2', job)], false],
  ['is a scheduled job', db('app:1', scheduled), [db('app:2', scheduled)], true],
])('a service that %s is stopped only if old code would meet converted data', async (_, then, now, isStopped) => {
  const present = { view: await makeView({ service: now }), tasks: [] };
  expect(listChangedImages(await makeView({ service: [then] }), present)).toHaveLength(isStopped ? 1 : 0);
});

test("without a copy of the state, the node's own containers show a later image", async () => {
  const { TaskTemplate: spec } = db('pg:18').spec;
  const task = { id: 't', serviceName: 'db', nodeId: 'n', spec, status: { state: TaskState.running } };
  expect(describeUndone(await makeView({ service: [db('pg:17')] }), { tasks: [task] })).toEqual([
    expect.stringContaining('every change since the backup'),
    'service db is restored as stopped: pg:18 has had its data, which pg:17 may not read',
  ]);
});

test('the list names the services, locks, secrets, accesses and nodes that go back, and nothing else', async () => {
  const site = (route: string, HostIP?: string) =>
    makeService('site', 'site:1', {
      Labels: { 'tscluster.routes': route },
      EndpointSpec: { Ports: [{ TargetPort: 80, PublishedPort: 8080, HostIP }] },
    });
  const secret = (id: string, Name: string, more = {}) => ({ id, spec: { Name, Labels: {} }, ...more });
  const node = (id: string, Role: string) => ({ id, spec: { Role, Labels: {} }, role: Role, status: {} });
  const then = {
    service: [makeService('same', 'a'), makeService('web', 'web:1'), makeService('gone', 'a'), site('a.test:80')],
    secret: [secret('s1', 'password'), secret('s3', 'same')],
    access: [
      { id: 'a1', name: 'ci', readOnly: false },
      { id: 'a2', name: 'left', readOnly: false },
    ],
    node: [node('n1', 'manager'), node('n2', 'manager'), node('n3', 'worker')],
  };
  const now = {
    service: [
      makeService('same', 'a'),
      makeService('web', 'web:2'),
      makeService('new', 'a'),
      site('a.test:80,auth=users', '127.0.0.1'),
    ],
    secret: [secret('s1', 'password', { replacedAt: 1 }), secret('s2', 'password'), secret('s3', 'same')],
    access: [{ id: 'a1', name: 'ci', readOnly: true }],
    node: [node('n1', 'manager'), node('n2', 'worker')],
  };
  expect(await describe(then, then)).toEqual([]);
  expect(await describe(then, now)).toEqual([
    'service gone was removed, and comes back',
    'service new is new, and is removed',
    'service site gets its earlier settings',
    'service web goes back to web:1',
    'route a.test loses its present auth',
    'port 8080 of site is open on all addresses again, not only on 127.0.0.1',
    'secret password gets its earlier content',
    'access ci gets its earlier rights',
    'access left was revoked, and is valid again',
    'node n2 is a manager again',
    'node n3 was removed, and is listed again',
  ]);
});
