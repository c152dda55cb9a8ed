/** Over real connections on this machine: who gets in, what each may do, and when it ends. */

import { once } from 'node:events';
import { request } from 'node:https';
import { connect, type Socket } from 'node:net';
import { afterEach, describe, expect, test, vi } from 'vitest';
import { changedRoot, rotationEnded } from '../../manager/ca/rotation.ts';
import type { RootCa } from '../../model/objects.ts';
import { diffSpecs } from '../../model/services/spec-diff.ts';
import { TaskState } from '../../model/task-state.ts';
import { createAuthority } from '../../pki/root.ts';
import { createInternalRoot } from '../../pki/site.ts';
import type { TlsIdentity } from '../../rpc/credentials.ts';
import { runContainer } from '../testing/container.ts';
import { selfId, TestApi } from '../testing/fake-node.ts';
import { World } from '../testing/remote.ts';
import { apiHosts, apiLabel } from './addresses.ts';
import { rights } from './rights.ts';

const secretText = 'hunter2-hunter2';
const registryAuth = Buffer.from('{"username":"u","password":"registry-password"}').toString('base64');

let world: World;
afterEach(() => world.close());

/** One of everything, with what must not be seen in each. */
async function fill({ api }: World): Promise<Readonly<Record<string, string>>> {
  const Data = Buffer.from(secretText).toString('base64');
  const secret = await api.post('/secrets/create', { Name: 'thing', Data });
  await api.post('/configs/create', { Name: 'thing', Data: 'YQ==' });
  const File = { Name: 'pw', UID: '0', GID: '0', Mode: 292 };
  const Secrets = [{ File, SecretID: secret.body['ID'], SecretName: 'thing' }];
  const DriverConfig = { Options: { type: 'cifs', device: '//nas/a', o: `username=me,password=${secretText}` } };
  const Mounts = [{ Type: 'volume', Source: 'share', Target: '/d', VolumeOptions: { DriverConfig } }];
  const LogDriver = { Name: 'loki', Options: { 'loki-url': `http://me:${secretText}@loki/push` } };
  await api.node.store.transact((tx) => {
    const cluster = tx.cluster() ?? expect.fail();
    tx.update('cluster', { ...cluster, spec: { ...cluster.spec, TaskDefaults: { LogDriver } } });
  });
  const commands = { Args: ['nginx', secretText], Healthcheck: { Test: ['CMD', 'probe', secretText] } };
  const { status } = await api.send({
    method: 'POST',
    url: '/services/create',
    headers: { 'x-registry-auth': registryAuth },
    payload: {
      Name: 'thing',
      TaskTemplate: {
        ContainerSpec: { Image: 'nginx', Secrets, Mounts, Env: [`A=${secretText}`], ...commands },
        LogDriver,
      },
    },
  });
  expect(status).toBe(201);
  const service = api.node.store.view.serviceByName('thing')?.id ?? '';
  const spec = api.node.store.view.get('service', service)?.spec.TaskTemplate ?? expect.fail();
  await api.node.addTask('task1', service, { spec });
  const ended = { state: TaskState.complete, timestamp: 0, message: '', err: '' };
  await api.node.addTask('task2', service, { spec, status: ended });
  await api.node.addNetwork('thing');
  return { nodes: selfId, tasks: 'task1', containers: 'task2', volumes: 'none' };
}

describe('rights', () => {
  test('passwords of drivers show only in the spec that a client with full access posts back', async () => {
    world = await World.make();
    await fill(world);
    const [reader, writer] = [await world.give('reader', true), await world.give('writer', false)];
    const { Spec, Version } = JSON.parse((await world.ask(writer, 'GET /services/thing')).text);
    const update = `POST /services/thing/update?version=${Version.Index}`;
    expect((await world.ask(writer, update, { ...Spec, Labels: { a: 'b' } })).status).toBe(200);
    const passwords = async (who: TlsIdentity, path: string) =>
      new Set((await world.ask(who, `GET ${path}`)).text.match(/(?<=password=|\/me:)[^"@]+/g));
    for (const path of ['/services', '/services/thing', '/services/thing?insertDefaults=true']) {
      expect(await passwords(writer, path)).toEqual(new Set([secretText]));
      expect(await passwords(reader, path)).toEqual(new Set(['********']));
    }
    expect(await passwords(reader, '/containers/thing/json')).toEqual(new Set(['********']));
    for (const path of ['/tasks', '/tasks/task1', '/containers/task2/json', '/tscluster/services/thing/history']) {
      expect(await passwords(writer, path)).toEqual(new Set(['********']));
    }
  });

  test('read-only access sees the labels of an image, but not what may hold passwords', async () => {
    world = await World.make();
    const [reader, writer] = [await world.give('reader', true), await world.give('writer', false)];
    const digest = `sha256:${'a'.repeat(64)}`;
    const details = { digest, labels: { a: 'b' }, env: [`KEY=${secretText}`], exposedPorts: [], volumes: [] };
    const images = [{ name: 'docker.io/library/app:1', digest, storedAt: 0, sizeBytes: 1 }];
    vi.spyOn(world.api.node.manager() ?? expect.fail(), 'call').mockResolvedValue({
      images,
      details: [details],
    } as never);
    expect((await world.ask(writer, 'GET /images/app:1/json')).text).toContain(secretText);
    expect(JSON.parse((await world.ask(reader, 'GET /images/app:1/json')).text).Config).toEqual({ Labels: { a: 'b' } });
    expect((await world.ask(reader, 'GET /tscluster/images')).text).toMatch(/^(?!.*hunter2).*app:1/);
  });

  test.each([
    ['', undefined],
    [' of a write that waits', {}],
    [' of a write that was dropped', { failure: { text: 'it has failed', at: 1 } }],
  ])('read-only access changes nothing and sees no secret%s on any route', async (_, waiting) => {
    world = await World.make();
    world.api.node.images = { list: async () => [] };
    const ids = await fill(world);
    await runContainer(world.api); // logs and attach need a node that answers
    const [reader, writer] = [await world.give('reader', true), await world.give('writer', false)];
    const { store } = world.api.node;
    await store.transact((tx) => tx.create('certificate', { id: 'root', issued: createInternalRoot(tx.now) }));
    await store.transact((tx) => {
      const service = tx.serviceByName('thing');
      const next = { spec: service.spec, records: { registryAuth }, at: 1, after: [], ...waiting };
      if (waiting !== undefined) tx.update('service', { ...service, next });
    });
    const before = store.view.version;
    const hidden = ['worker-0', 'manager-0', secretText, Buffer.from(secretText).toString('base64'), 'PRIVATE KEY'];
    for (const [route, right] of Object.entries(rights)) {
      const [method = '', url = ''] = route.split(' ');
      expect([route, world.api.app.hasRoute({ method: method as 'GET', url })]).toEqual([route, true]);
      const noun = /(\w+)\/:id/.exec(url)?.[1] ?? '';
      const image = url.startsWith('/images') ? 'busybox' : 'registry.test/a';
      const path = url.replace(':id', ids[noun] ?? 'thing').replace('*', `${image}/json`);
      const query = url === '/events' ? '?until=1' : url.endsWith('/logs') ? '?stdout=1' : '';
      const payload =
        noun === 'nodes'
          ? { Role: 'manager', Availability: 'drain' }
          : { Name: 'other', TaskTemplate: { ContainerSpec: { Image: 'nginx' } } };
      const answer = await world.ask(reader, `${method} ${path}${query}`, method === 'POST' ? payload : undefined);
      const refusals: Readonly<Record<string, number>> = { '/volumes/:id': 404, '/containers/:id/kill': 409 };
      const expected = [['full', 'stack'].includes(right) ? 403 : (refusals[url] ?? 200)];
      expect([route, answer.status, answer.text]).toEqual([route, ...expected, answer.text]);
      for (const text of [...hidden, registryAuth, 'registry-password']) expect(answer.text).not.toContain(text);
    }
    expect(store.view.version).toBe(before);
    expect((await world.ask(reader, 'GET /v1.41/swarm')).text).toContain('access \\"reader\\" is read-only');
    expect((await world.ask(reader, 'HEAD /swarm')).status).toBe(403);
    expect((await world.ask(reader, 'GET /containers/x/json')).status).toBe(404);
    expect((await world.ask(writer, 'GET /v1.41/swarm')).text).toContain('manager-0');
    expect((await world.ask(writer, 'DELETE /services/thing')).status).toBe(200);
  });

  test('read-only access gets the names of variables and programs on every route, but no value or argument', async () => {
    world = await World.make();
    const { api } = world;
    api.node.images = { list: async () => [] };
    await runContainer(api);
    const specOf = (word: string) => ({
      Name: 'app',
      TaskTemplate: {
        ContainerSpec: {
          Image: 'nginx',
          Env: [`PW=marked-${word}`, 'T=marked={{.Task.Slot}}', 'BARE'],
          Command: ['serve', '--key=marked'],
          Args: ['marked', word],
          Healthcheck: { Test: ['CMD-SHELL', 'probe -a marked'] },
          Labels: { team: 'blue' },
        },
      },
    });
    const id = await api.service(specOf('plum'));
    const stored = () => api.node.store.view.get('service', id) ?? expect.fail();
    await api.node.addNode('gone', { status: { state: 'down', message: '', addr: '10.0.0.9', since: 0 } });
    const ended = { state: TaskState.failed, timestamp: 0, message: '', err: 'exit 1' };
    const spec = stored().spec.TaskTemplate;
    await api.node.addTask('running', id, { spec });
    await api.node.addTask('failed', id, { spec, slot: 2, status: ended, output: { log: 'bye' } });
    await api.node.addTask('unknown', id, { spec, slot: 3, nodeId: 'gone' });
    expect((await api.post(`/services/app/update?version=${stored().meta.version}`, specOf('fig'))).status).toBe(200);
    const [reader, writer] = [await world.give('reader', true), await world.give('writer', false)];
    const carriers = new Set<string>();
    const routes = Object.keys(rights).filter((route) => route.startsWith('GET') && !/logs|stats|\*/.test(route));
    for (const route of routes.filter((one) => ['any', 'read'].includes(rights[one]))) {
      for (const name of route.includes(':id') ? ['app', id, 'app.1', 'running', 'failed', 'unknown', selfId] : ['']) {
        for (const query of [
          'until=1',
          `until=1&all=1&status=1&output=1&services=${id}`,
          'until=1&insertDefaults=1&verbose=1',
        ]) {
          const asked = `${route.replace(':id', name)}?${query.replace('1', `${api.node.clock.now() / 1000}&since=1`)}`;
          // Each access also asks after the other, so that neither gets an answer that was cached for the other.
          const [first, whole, again] = [
            await world.ask(reader, asked),
            await world.ask(writer, asked),
            await world.ask(reader, asked),
          ];
          expect(first.text + again.text, asked).not.toContain('marked');
          expect([200, 404], `${asked}: ${again.text}`).toContain(again.status);
          expect(whole.text, asked).not.toContain('(hidden)');
          if (!whole.text.includes('marked')) continue;
          carriers.add(route.slice('GET '.length));
          const isPs = ['GET /containers/json', 'GET /system/df'].includes(route);
          expect(again.text, asked).toContain(isPs ? 'serve (hidden)' : '["PW=(hidden)","T=(hidden)","BARE"]');
          expect(again.text, asked).toMatch(/"serve[" ]/);
          expect(again.text, asked).toContain('"team":"blue"');
        }
      }
    }
    expect([...carriers].join(' ')).toBe(
      '/containers/json /containers/:id/json /services /services/:id /system/df /tasks /tasks/:id /tscluster/histories /tscluster/services/:id/history',
    );
    const history = JSON.parse((await world.ask(reader, 'GET /tscluster/services/app/history')).text);
    expect(diffSpecs(history[1].Spec, history[0].Spec).map(({ Field }) => Field)).toEqual([
      'command',
      'environment.PW',
    ]);
  });

  test('read-only access cannot confirm a guess, with a dry run or with a filter', async () => {
    world = await World.make();
    const spec = { Name: 'app', TaskTemplate: { ContainerSpec: { Image: 'nginx', Env: ['PW=plum'] } } };
    const id = await world.api.service(spec);
    await world.api.node.addTask('running', id, { spec: spec.TaskTemplate });
    const reader = await world.give('reader', true);
    for (const route of Object.keys(rights).filter((one) => /dry-run|plan\//.test(one)))
      expect((await world.ask(reader, `${route}?id=${id}`, spec)).status, route).toBe(403);
    for (const path of ['/services', '/tasks', '/containers/json']) {
      const ask = (key: string, guess: string) => world.ask(reader, `GET ${path}?filters={"${key}":["PW=${guess}"]}`);
      for (const key of ['label', 'env', 'name']) expect(await ask(key, 'plum')).toEqual(await ask(key, 'fig'));
    }
  });

  test('a signal from read-only access ends its own wait, and not that of another client', async () => {
    world = await World.make();
    await runContainer(world.api);
    const [admin, viewer] = [await world.give('admin', false), await world.give('viewer', true)];
    const kill = async (who: TlsIdentity) => (await world.ask(who, 'POST /containers/web/kill?signal=TERM')).status;
    await world.open(admin, 'POST /containers/web/wait');
    expect(await kill(viewer)).toBe(409);
    const own = await world.open(viewer, 'POST /containers/web/wait');
    expect(await kill(viewer)).toBe(204);
    expect(String(await own.toArray())).toBe('{"StatusCode":130}\n');
    expect(await kill(admin)).toBe(204);
  });

  test('a route without an entry in the table of rights cannot be created', async () => {
    world = await World.make();
    const other = await TestApi.make();
    expect(() => other.app.get('/tscluster/new', () => 'x')).toThrow('say in src/api/access/rights.ts');
  });
});

test('access gets the managers that serve the API, this one first, and of nothing that a worker says of itself', async () => {
  world = await World.make();
  const { node } = world.api;
  const description = (apiAddr: string) => ({
    ...(node.store.view.get('node', selfId)?.description ?? expect.fail()),
    engine: { version: '1', labels: { [apiLabel]: apiAddr }, plugins: [] },
  });
  await node.addNode('m2', { role: 'manager', description: description('[2001:db8::1]:2376') });
  await node.addNode('m3', { role: 'manager', description: description('x:1/?') });
  await node.addNode('w1', { role: 'worker', description: description('trap.example:2376') });
  expect(apiHosts(node.store.view, node.info())).toEqual(['tcp://10.0.0.1:2376', 'tcp://[2001:db8::1]:2376']);
});

describe('a connection from another machine', () => {
  test('needs a certificate that the state lists: none, that of a node and that of another root open nothing', async () => {
    world = await World.make();
    await expect(world.ask({}, 'GET /_ping')).rejects.toThrow();
    await expect(world.ask(world.node('manager', createAuthority(Date.now())), 'GET /_ping')).rejects.toThrow();
    for (const role of ['worker', 'manager'] as const) {
      const { status, text } = await world.ask(world.node(role), 'GET /info');
      expect([status, text]).toEqual([401, expect.stringContaining('this certificate gives no access to the API')]);
    }
  });

  test('ends at once when its access is removed, and never comes back; others go on', async () => {
    world = await World.make();
    const [thief, other] = [await world.give('thief', false), await world.give('other', true)];
    const events = await world.open(thief, 'GET /events');
    const others = await world.open(other, 'GET /events');
    const broken = once(events, 'error');
    events.resume();
    expect((await world.api.delete('/tscluster/access/thief')).status).toBe(204);
    await broken;
    expect((await world.ask(thief, 'GET /info')).status).toBe(401);
    expect((await world.ask(other, 'GET /info')).status).toBe(200);
    expect(others.destroyed).toBe(false);
  });

  test('runs commands in containers: a client that closes its side at once gets the output', async () => {
    world = await World.make();
    await runContainer(world.api);
    const writer = await world.give('writer', false);
    const command = { Cmd: ['sh', '-c', 'sleep 0.1; echo late'], AttachStdout: true };
    const { Id } = JSON.parse((await world.ask(writer, 'POST /containers/web/exec', command)).text) as { Id: string };
    const headers = { connection: 'Upgrade', upgrade: 'tcp', 'content-length': 2 };
    const to = { host: '127.0.0.1', port: world.port, ca: writer.caPem, cert: writer.certPem, key: writer.keyPem };
    const asked = request({ ...to, method: 'POST', path: `/exec/${Id}/start`, headers, agent: false }).end('{}');
    const [, socket] = (await once(asked, 'upgrade')) as [unknown, Socket];
    socket.allowHalfOpen = true;
    socket.end();
    expect(Buffer.concat(await socket.toArray()).toString()).toContain('late');
  });

  test('ends when its certificate expires', async () => {
    world = await World.make();
    const events = await world.open(await world.give('old', false), 'GET /events');
    const broken = once(events, 'error');
    events.resume();
    await world.api.node.clock.advance(366 * 24 * 3600_000);
    await broken;
    expect((await world.api.get('/tscluster/access')).body[0]).toMatchObject({ Name: 'old', State: 'expired' });
  });

  test('ends when this node is no manager any more', async () => {
    world = await World.make();
    const events = await world.open(await world.give('a', false), 'GET /events');
    const broken = once(events, 'error');
    events.resume();
    world.api.node.ending.abort();
    await broken;
  });

  test('is refused while this manager follows no leader: it could have missed a removal', async () => {
    world = await World.make();
    const access = await world.give('a', false);
    world.api.node.isFresh = false;
    expect((await world.ask(access, 'POST /swarm/leave?force=1')).status).toBe(503);
    expect(world.api.node.leaves).toEqual([]);
  });

  test('is refused while this host cannot find its addresses, and nothing else ends', async () => {
    world = await World.make();
    const access = await world.give('a', false);
    const { names } = world;
    world.names = () => expect.fail('too many open files');
    await expect(world.ask(access, 'GET /_ping')).rejects.toThrow();
    world.names = names;
    expect((await world.ask(access, 'GET /_ping')).status).toBe(200);
  });

  test('is let in although many unidentified clients have silent connections', async () => {
    world = await World.make();
    const access = await world.give('a', false);
    const silent: Socket[] = [];
    for (let at = 0; at < 80; at++) {
      const socket = connect(world.port, '127.0.0.1').on('error', () => {});
      silent.push(socket);
      await once(socket, 'connect');
    }
    expect((await world.ask(access, 'GET /_ping')).status).toBe(200);
    for (const socket of silent) socket.destroy();
  });

  test('ends with the root that it is of; while the next one takes over, access of both is good', async () => {
    world = await World.make();
    const old = await world.give('old', false);
    const events = await world.open(old, 'GET /events');
    const broken = once(events, 'error');
    events.resume();
    const change = (to: (root: RootCa) => RootCa) =>
      world.api.node.store.transact((tx) => {
        const cluster = tx.cluster() ?? expect.fail();
        tx.update('cluster', { ...cluster, rootCa: to(cluster.rootCa) });
      });
    await change((root) => changedRoot(root, undefined, Date.now()));
    const next = await world.give('next', false);
    for (const access of [old, next]) expect((await world.ask(access, 'GET /_ping')).status).toBe(200);
    expect(events.destroyed).toBe(false);
    await change((root) => rotationEnded(root, () => 'token'));
    await broken;
    await expect(world.ask(old, 'GET /_ping')).rejects.toThrow();
    expect((await world.api.get('/tscluster/access')).body[0]).toMatchObject({ Name: 'old', State: 'rotated' });
    expect((await world.ask(next, 'GET /_ping')).status).toBe(200);
  });
});
