import { describe, expect, test, vi } from 'vitest';
import type { Task } from '../../model/objects.ts';
import { TaskState } from '../../model/task-state.ts';
import { containerId } from '../../tasks/container-id.ts';
import { filters, selfId, TestApi } from '../testing/fake-node.ts';

const [first, second, ended] = ['ik2gw0gkkjfg3zbo7s6jqr9wt', '0a2gw0gkkjfg3zbo7s6jqr9wt', 'zzzgw0gkkjfg3zbo7s6jqr9wt'];
const image = `nginx:1.27@sha256:${'a'.repeat(64)}`;
const minuteMs = 60_000;

function status(api: TestApi, state: TaskState, exitCode = 0): Pick<Task, 'status'> {
  const timestamp = api.node.clock.now() - 5 * minuteMs;
  return {
    status: {
      state,
      timestamp,
      message: '',
      err: '',
      container: { containerId: 'x', pid: 7, exitCode, gateway: '172.28.0.2' },
    },
  };
}

/** A service with two running tasks and one that failed. */
async function webApi() {
  const api = await TestApi.make();
  const Env = ['WHERE={{.Node.Hostname}}'];
  const ContainerSpec = { Image: image, Args: ['nginx', '-g', 'x'], Env, Labels: { tier: 'front' } };
  const serviceId = await api.service({
    Name: 'web',
    TaskTemplate: { ContainerSpec },
    Mode: { Replicated: { Replicas: 2 } },
  });
  await api.node.addNetwork('lan');
  const attachments = [{ networkId: 'lan', addresses: ['10.0.1.5/24'] }];
  await api.node.addTask(ended, serviceId, {
    slot: 1,
    ...status(api, TaskState.failed, 3),
    desired: TaskState.shutdown,
  });
  await api.node.addTask(first, serviceId, { slot: 1, ...status(api, TaskState.running), attachments });
  await api.node.addTask(second, serviceId, { slot: 2, ...status(api, TaskState.running), attachments });
  await api.node.addTask('preparing', serviceId, { slot: 3, ...status(api, TaskState.preparing) });
  const listed = async (query = '') => {
    const { body } = await api.get(`/containers/json?${query}`);
    return body.map((one) => String(one['Names']).split('.').slice(1).join('.'));
  };
  return { api, serviceId, listed };
}

test('an unhealthy task is shown as such, and a service counts it only while it wants none', async () => {
  const { api, serviceId, listed } = await webApi();
  const change = (table: string, id: string, make: (old: unknown) => object) =>
    api.node.store.transact((tx) => tx.update(table, { ...tx.get(table, id), ...make(tx.get(table, id)) }));
  const readStatus = async () => (await api.get('/services?status=1')).body[0].ServiceStatus;
  await change('task', first, (task) => ({ status: { ...task.status, unhealthy: true } }));
  expect(await listed(`filters=${filters({ health: ['unhealthy'] })}`)).toEqual([`1.${first}`]);
  expect((await api.get(`/tasks/${first}`)).body.Status).toMatchObject({ State: 'running', Unhealthy: true });
  expect(await readStatus()).toMatchObject({ RunningTasks: 1, Problems: [{ code: 'restarting' }] });
  for (const id of [first, second]) await change('task', id, () => ({ desired: TaskState.remove }));
  expect(await readStatus()).toMatchObject({ RunningTasks: 1, StoppingTasks: 1, DesiredTasks: 2 });
  await change('service', serviceId, ({ spec }) => ({ spec: { ...spec, Mode: { Replicated: { Replicas: 0 } } } }));
  expect(await readStatus()).toMatchObject({ RunningTasks: 2, StoppingTasks: 2, DesiredTasks: 0 });
});

describe('container ids', () => {
  test('follow from task ids, and lead back to them', async () => {
    expect(containerId('0'.repeat(25))).toBe('0'.repeat(64));
    expect(containerId('z'.repeat(25))).toMatch(/^2[0-9a-f]{32}0{31}$/);
    expect(containerId(first)).toMatch(/^[0-9a-f]{64}$/);
  });

  test.each([
    ...[
      containerId(first),
      containerId(first).slice(0, 12),
      containerId(first).slice(0, 40),
      first,
      first.slice(0, 12),
    ],
    ...['web.1', `web.1.${first}`, `/web.1.${first}`],
  ])('%s names the running container of slot 1', async (reference) => {
    const { api } = await webApi();
    const { status, body } = await api.get(`/containers/${encodeURIComponent(reference)}/json`);
    expect([status, body['Name']]).toEqual([200, `/web.1.${first}`]);
  });

  test.each(['nope', 'web.3', 'web.4', 'WEB', 'preparing', `other.1.${first}`, 'f'.repeat(64)])(
    '%s names no container',
    async (reference) => {
      const { api } = await webApi();
      const { status, body } = await api.get(`/containers/${reference}/json`);
      expect([status, body]).toEqual([404, { message: `No such container: ${reference}` }]);
    },
  );

  test.each([
    ['my_db', ': did you mean blog_db or shop_db?'],
    ['/my_db', ': did you mean blog_db or shop_db?'],
    ['my_db.2', ': did you mean blog_db.2 or shop_db.2?'],
    ['db.shop.test', ': did you mean shop_db?'],
    ['idle', ''],
    ['idle.1', ''],
  ])('the alias %s names no container, but its services', async (reference, hint) => {
    const { api } = await webApi();
    const aliases = { blog_db: ['my_db'], shop_db: ['my_db', 'db.shop.test'], idle: ['idle'] };
    for (const [Name, Aliases] of Object.entries(aliases))
      await api.service({
        Name,
        TaskTemplate: { ContainerSpec: { Image: 'a' }, Networks: [{ Target: 'lan', Aliases }] },
      });
    const { status, body } = await api.get(`/containers/${encodeURIComponent(reference)}/json`);
    expect([status, body]).toEqual([404, { message: `No such container: ${reference}${hint}` }]);
  });

  test('an alias of many services names each', async () => {
    const { api } = await webApi();
    const names = Array.from({ length: 8 }, (_, at) => `pr-${at}_db`);
    const TaskTemplate = { ContainerSpec: { Image: 'a' }, Networks: [{ Target: 'lan', Aliases: ['my_db'] }] };
    for (const Name of names) await api.service({ Name, TaskTemplate });
    expect((await api.get('/containers/my_db/json')).body.message).toContain(names.join(' or '));
  });

  test('a beginning of several ids names none of them', async () => {
    const { api, serviceId } = await webApi();
    await api.node.addTask(first.replace(/t$/, 'u'), serviceId, { slot: 5, ...status(api, TaskState.running) });
    const { body } = await api.get(`/containers/${first.slice(0, 10)}/json`);
    expect(body['message']).toBe(`Multiple IDs found with provided prefix: ${first.slice(0, 10)}`);
  });
});

describe('docker ps', () => {
  test('shows what runs, the newest first; with all, limit or a state also what has ended', async () => {
    const { listed } = await webApi();
    expect(await listed()).toEqual([`2.${second}`, `1.${first}`]);
    expect(await listed('all=1')).toEqual([`2.${second}`, `1.${first}`, `1.${ended}`]);
    expect(await listed('limit=1')).toEqual([`2.${second}`]);
    expect(await listed(`filters=${filters({ status: ['exited'] })}`)).toEqual([`1.${ended}`]);
  });

  test('has the names, labels and texts of Docker', async () => {
    const { api, serviceId } = await webApi();
    const [, item] = (await api.get('/containers/json')).body;
    expect(item).toMatchObject({
      Id: containerId(first),
      Names: [`/web.1.${first}`],
      Image: 'nginx:1.27',
      Command: 'nginx -g x',
      State: 'running',
      Status: 'Up 5 minutes',
      NetworkSettings: { Networks: { lan: { IPAddress: '10.0.1.5', IPPrefixLen: 24 } } },
    });
    expect(item?.['Labels']).toEqual({
      tier: 'front',
      'com.docker.swarm.node.id': selfId,
      'com.docker.swarm.service.id': serviceId,
      'com.docker.swarm.service.name': 'web',
      'com.docker.swarm.task': '',
      'com.docker.swarm.task.id': first,
      'com.docker.swarm.task.name': `web.1.${first}`,
    });
  });

  test('reports the state of containers on a down node as unknown', async () => {
    const { api } = await webApi();
    await api.node.store.transact((tx) => {
      const node = tx.get('node', selfId) ?? expect.fail();
      tx.update('node', { ...node, status: { ...node.status, state: 'down' } });
    });
    expect((await api.get('/containers/json')).body[0]?.['Status']).toBe('Unknown, node host-n1 is down');
  });

  test.each([
    [{ name: ['web.1'] }, 1],
    [{ name: { '^/web\\.2': true } }, 1],
    [{ name: ['^web$'] }, 0],
    [{ id: [containerId(first).slice(0, 12)] }, 1],
    [{ label: ['com.docker.swarm.service.name=web', 'tier'] }, 2],
    [{ ancestor: ['nginx'] }, 2],
    [{ ancestor: ['ngin'] }, 0],
    [{ exited: ['3'] }, 1],
    [{ network: ['lan'] }, 2],
    [{ node: ['host-n1'] }, 2],
    [{ 'is-task': ['false'] }, 0],
  ])('filter %j finds %i', async (filter, count) => {
    const { listed } = await webApi();
    expect(await listed(`filters=${filters(filter)}`)).toHaveLength(count);
  });

  test.each([{ colour: ['red'] }, { status: ['up'] }, { health: ['well'] }])('filter %j is refused', async (filter) => {
    const { api } = await webApi();
    const { status, body } = await api.get(`/containers/json?filters=${filters(filter)}`);
    expect([status, body['message']]).toEqual([400, expect.stringMatching(/^invalid filter /)]);
  });
});

test.each([
  [TaskState.starting, 'starting', 'Up 5 minutes (health: starting)'],
  [TaskState.running, 'healthy', 'Up 5 minutes (healthy)'],
])("ps knows an image's health check from the status, and asks no node", async (state, health, Status) => {
  const { api, serviceId, listed } = await webApi();
  api.node.openStream = vi.fn();
  const plain = status(api, state).status;
  const checked = { ...plain, container: { ...plain.container, isChecked: true } };
  await api.node.addTask('checked', serviceId, { slot: 4, status: checked });
  expect((await api.get(`/containers/json?filters=${filters({ health: [health] })}`)).body).toMatchObject([{ Status }]);
  expect(await listed(`filters=${filters({ health: ['none'] })}`)).toEqual([`2.${second}`, `1.${first}`]);
  expect(api.node.openStream).not.toHaveBeenCalled();
});

describe('docker inspect', () => {
  test('shows the state, the expanded environment and the ports of every host', async () => {
    const { api, serviceId } = await webApi();
    await api.node.store.transact((tx) => {
      const service = tx.get('service', serviceId) ?? expect.fail();
      tx.update('service', {
        ...service,
        endpoint: { specVersion: 1, vips: [], ports: [{ TargetPort: 80, PublishedPort: 8080 }] },
      });
    });
    expect((await api.get('/containers/web.1/json')).body).toMatchObject({
      State: { Status: 'running', Running: true, Pid: 7, FinishedAt: '0001-01-01T00:00:00Z' },
      Config: { Env: ['WHERE=host-n1'], Tty: false, OpenStdin: false, Hostname: first.slice(0, 12) },
      NetworkSettings: { IPAddress: '172.28.0.2', Ports: { '80/tcp': [{ HostIp: '0.0.0.0', HostPort: '8080' }] } },
    });
    expect((await api.get(`/containers/${ended}/json`)).body).toMatchObject({
      State: { Status: 'exited', Running: false, Pid: 0, ExitCode: 3 },
      NetworkSettings: { Ports: {} },
    });
  });

  test('a service and a task are still shown as such, with one of their containers beside', async () => {
    const { api, serviceId } = await webApi();
    const service = (await api.get('/containers/web/json')).body;
    expect(service).toMatchObject({ Id: serviceId, ID: serviceId, Spec: { Name: 'web' }, Config: { Tty: false } });
    expect((await api.get(`/containers/${first}/json`)).body).toMatchObject({
      Id: first,
      ID: first,
      NodeID: selfId,
      Slot: 1,
      Status: { ContainerStatus: { ContainerID: containerId(first) } },
      State: { Running: true },
    });
  });
});
