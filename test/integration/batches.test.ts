/** Commands on many services: the control API alone, with its work counted. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { silentLog } from '../../src/lib/log.ts';
import { seededRandom } from '../../src/lib/random.ts';
import { batchStepsMax } from '../../src/manager/controlapi/batches.ts';
import { type ControlApiOptions, createControlApi } from '../../src/manager/controlapi/index.ts';
import { World } from '../../src/manager/orchestrator/testing/world.ts';
import { State } from '../../src/manager/store/state.ts';
import { findHistory, findPoint } from '../../src/model/releases/deploys.ts';
import { usesVersion } from '../../src/model/services/file-versions.ts';
import { ownLabels, stackLabel } from '../../src/model/services/labels.ts';
import type { ServiceSpec } from '../../src/model/spec.ts';
import { TaskState } from '../../src/model/task-state.ts';
import { imaginedTask } from '../../src/tasks/hypothetical-task.ts';

const File = { Name: 'pw', UID: '0', GID: '0', Mode: 292 };
const listVariables = (bytes: number) => Array.from({ length: 80 }, (_, at) => `V${at}=${'x'.repeat(bytes / 80)}`);
const upTo = (count: number) => Array.from({ length: count }, (_, at) => at);

/** Makes the stack `shop`, whose services share a network and the secret and config `pw`. */
async function openStack(count: number, specBytes = 4_000, hasDependency = false) {
  const world = new World();
  await world.cluster(5);
  const { store } = world;
  const { view } = store;
  const turns = { count: 0, onTurn: () => {} };
  const defer = (run: () => void) => setImmediate(() => ((turns.count += 1), turns.onTurn(), run()));
  const options = { store, clock: { defer }, random: seededRandom(1), log: silentLog };
  const { call } = createControlApi(options as unknown as ControlApiOptions);
  const file = (text: string) => ({ Name: 'pw', Labels: {}, Data: btoa(text) });
  const { id: SecretID } = await call('secret.create', { spec: file('first') });
  const { id: ConfigID } = await call('config.create', { spec: file('first') });
  await call('network.create', { spec: { Name: 'net', Driver: 'overlay' } });
  /** With `hasDependency`, all services depend on the last one, whose tasks never start. */
  const describeService = (at: number, Image = 'app:1', bytes = specBytes): ServiceSpec => ({
    Name: `s${at}`,
    Labels: {
      [stackLabel]: 'shop',
      ...(hasDependency && at < count - 1 && { [ownLabels.dependsOn.name]: `s${count - 1}=service_started` }),
    },
    Mode: { Replicated: { Replicas: 1 } },
    EndpointSpec: { Ports: [{ Protocol: 'tcp', TargetPort: 80, PublishedPort: 10_000 + at }] },
    TaskTemplate: {
      Networks: [{ Target: 'net' }],
      ContainerSpec: {
        Image,
        Env: listVariables(bytes),
        Secrets: [{ File, SecretID, SecretName: 'pw' }],
        Configs: [{ File, ConfigID, ConfigName: 'pw' }],
      },
    },
  });
  const stepOf = (Number: number, at: number) => ({
    Number,
    Step: at + 1,
    Removed: [],
    Next: at < count - 1 ? `s${at + 1}` : '',
  });
  for (const at of upTo(count)) await call('service.create', { spec: describeService(at), step: stepOf(1, at) });
  const get = (at: number) => view.serviceByName(`s${at}`) ?? expect.fail();
  return {
    store,
    view,
    call,
    turns,
    get,
    describeService,
    stepOf,
    list: () => [...view.list('service')],
    act: (verb: 'stop' | 'start' | 'restart') => call('service.act', { verb, of: 'stack', id: 'shop' }),
    rotate(kind: 'secret' | 'config', text: string) {
      const { id, meta } = view[`${kind}ByName`]('pw') ?? expect.fail();
      return call(`${kind}.update`, { id, version: meta.version, spec: file(text), roll: true });
    },
    /** Stores a spec that the control API would refuse. */
    inflate: (at: number, bytes: number) =>
      store.transact((tx) => {
        const { spec, ...service } = get(at);
        const ContainerSpec = { ...spec.TaskTemplate.ContainerSpec, Env: listVariables(bytes) };
        tx.update('service', { ...service, spec: { ...spec, TaskTemplate: { ...spec.TaskTemplate, ContainerSpec } } });
      }),
  };
}

type Stack = Awaited<ReturnType<typeof openStack>>;

test('a secret of 1,000 services with specs of 4 kB is rotated, in batches, the dependency first', async () => {
  const stack = await openStack(1_000, 4_000, true);
  const sizes: number[] = [];
  stack.store.subscribe(({ events }) => sizes.push(events.filter(({ table }) => table === 'service').length));
  const { id, services } = await stack.rotate('secret', 'second');
  expect([services.length, services[0]]).toEqual([1_000, 's999']);
  expect(usesVersion(stack.get(999).spec, id)).toBe(true);
  expect(stack.list().filter(({ next }) => next?.rotation?.ID === id)).toHaveLength(999);
  expect(Math.max(...sizes)).toBeLessThanOrEqual(batchStepsMax);
  expect(stack.turns.count).toBeGreaterThanOrEqual(1_000 / batchStepsMax);
});

test('a few large services are cut into batches by their bytes', async () => {
  const stack = await openStack(4, 400_000);
  const { id } = await stack.rotate('config', 'second');
  await stack.act('restart');
  expect(stack.list().map(({ spec, revision }) => [usesVersion(spec, id), revision])).toEqual(Array(4).fill([true, 3]));
});

test('a small command is one entry', async () => {
  const stack = await openStack(10);
  const { version } = stack.view;
  await stack.rotate('secret', 'second');
  for (const verb of ['restart', 'stop', 'start'] as const) await stack.act(verb);
  expect(stack.view.version).toBe(version + 4);
});

test('a newer rotation ends the batches of an earlier one', async () => {
  const stack = await openStack(200, 80);
  let newer: ReturnType<Stack['rotate']> | undefined;
  stack.store.subscribe(() => {
    newer ??= Promise.resolve().then(() => stack.rotate('secret', 'third'));
  });
  // Each batch waits for its commit, as under Raft.
  const transact = stack.store.transact.bind(stack.store);
  vi.spyOn(stack.store, 'transact').mockImplementation(async (build) => {
    const result = await transact(build);
    if (stack.view.secretByName('pw')?.spec.Data === btoa('second')) await newer;
    return result;
  });
  await expect(stack.rotate('secret', 'second')).rejects.toThrow('secret pw has a newer version');
  const { id } = await (newer ?? expect.fail());
  expect(stack.list().filter(({ spec }) => !usesVersion(spec, id))).toEqual([]);
});

test('a service with more anonymous volumes than one entry could note is removed', async () => {
  const { store, view, call, get } = await openStack(1);
  const Labels = { ...get(0).spec.Labels, note: 'x'.repeat(10_000) };
  await call('service.update', { id: 's0', version: view.version, spec: { ...get(0).spec, Labels } });
  const status = { state: TaskState.running, container: { anonymousVolumes: [{ name: 'v', target: '/data' }] } };
  await store.transact((tx) => tx.create('node', { id: 'n', spec: {}, status: { state: 'ready' } }));
  await store.batch(upTo(200), (tx, at) =>
    tx.create('task', { ...imaginedTask(get(0), at + 1), id: `t${at}`, nodeId: 'n', runningSince: 1, status }),
  );
  await call('service.remove', { id: 's0' });
  expect([view.count('service'), [...view.list('task')].filter((task) => task.removedService).length]).toEqual([
    0, 200,
  ]);
});

test('a return of many services ends before the first that is refused', async () => {
  const { call, get, describeService, stepOf } = await openStack(3, 80);
  for (const at of upTo(3)) {
    const { id, meta } = get(at);
    await call('service.update', {
      id,
      version: meta.version,
      spec: describeService(at, 'app:2', 80),
      step: stepOf(2, at),
    });
  }
  await call('stack.return', { id: 'shop', to: 1, isDone: false, isAutomatic: false });
  const { warnings } = await call('service.returnAll', {
    ids: ['s0', 's1', 'gone', 's2'],
    toDeploy: 1,
    withSecrets: false,
  });
  const images = upTo(3).map((at) => get(at).spec.TaskTemplate.ContainerSpec.Image);
  expect([warnings.length, images]).toEqual([2, ['app:1', 'app:1', 'app:2']]);
});

describe('a refusal comes before the first write', () => {
  test("of a limited access's request for many services, if one is of another stack", async () => {
    const { store, view, call, describeService } = await openStack(1, 80);
    await call('service.create', { spec: { ...describeService(1), Name: 'own_web', Labels: { [stackLabel]: 'own' } } });
    await store.transact((tx) => tx.create('access', { id: 'ci', name: 'ci', limit: { stacks: ['own'], grants: [] } }));
    const { version } = view;
    const request = { ids: ['own_web', 's0'], toDeploy: 1, withSecrets: false, limitedTo: 'ci' };
    for (const method of ['service.stopAll', 'service.removeAll', 'service.returnAll'] as const)
      await expect(call(method, request)).rejects.toThrow('service s0 not found');
    expect(view.version).toBe(version);
  });

  test('of a rotation or restart whose last service is too large for an update', async () => {
    const stack = await openStack(120, 80);
    await stack.inflate(118, 1_000_000);
    const { version } = stack.view;
    const refusal = /^the change of service s118 is too large: .* at most 1.5 MiB.*remove the service and create it/;
    await expect(stack.rotate('secret', 'second')).rejects.toThrow(refusal);
    await expect(stack.act('restart')).rejects.toThrow(refusal);
    expect(stack.view.version).toBe(version);
    await stack.call('service.remove', { id: 's118' });
    expect((await stack.rotate('secret', 'second')).services).toHaveLength(119);
  });

  test('of a rotation by a limited access, once another stack uses its secret', async () => {
    const { store, view, call } = await openStack(0);
    const own = { Name: 'shop_pw', Labels: { [stackLabel]: 'shop' } };
    const { id } = await call('secret.create', { spec: { ...own, Data: btoa('first') } });
    const ContainerSpec = { Image: 'app:1', Secrets: [{ File, SecretID: id, SecretName: 'shop_pw' }] };
    for (const at of upTo(60))
      await call('service.create', { spec: { ...own, Name: `shop_${at}`, Mode: {}, TaskTemplate: { ContainerSpec } } });
    await store.transact((tx) =>
      tx.create('access', { id: 'ci', name: 'ci', limit: { stacks: ['shop'], grants: [] } }),
    );
    const rotate = (text: string) => {
      const { id, meta } = view.secretByName('shop_pw') ?? expect.fail();
      const spec = { ...own, Data: btoa(text) };
      return call('secret.update', { id, version: meta.version, spec, roll: true, limitedTo: 'ci' });
    };
    expect((await rotate('second')).services).toHaveLength(60);
    const { TaskTemplate } = (view.serviceByName('shop_0') ?? expect.fail()).spec;
    await call('service.create', { spec: { Name: 'other', Labels: {}, Mode: {}, TaskTemplate } });
    const { version } = view;
    await expect(rotate('third')).rejects.toMatchObject({ kind: 'permission_denied' });
    expect(view.version).toBe(version);
  });

  test('of a start whose last two services would be two servers on one folder', async () => {
    const stack = await openStack(120, 80);
    await stack.act('stop');
    const Mounts = [{ Type: 'volume', Source: 'data', Target: '/var/lib/postgresql/data' }] as const;
    for (const at of [117, 118]) {
      const spec = { ...stack.get(at).spec, TaskTemplate: { ContainerSpec: { Image: 'postgres:17', Mounts } } };
      await stack.call('service.update', { id: spec.Name, version: stack.get(at).meta.version, spec });
    }
    const { version } = stack.view;
    await expect(stack.act('start')).rejects.toThrow('both keep a database');
    expect(stack.view.version).toBe(version);
  });

  test("of a plan whose first step has no room for the stack's history, unless it removes services", async () => {
    const { call, describeService, get, stepOf, act, inflate } = await openStack(300, 80);
    // Each service now has a revision that no deploy has, and the first fills most of the entry.
    await act('restart');
    await inflate(0, 510_000);
    const spec = describeService(0, 'app:2', 510_000);
    const check = (removedServices: string[]) =>
      call('plan.check', { stack: 'shop', removedServices, services: [{ id: get(0).id, spec }] });
    const write = () => call('service.update', { id: 's0', version: get(0).meta.version, spec, step: stepOf(2, 0) });
    await expect(write()).rejects.toThrow('too large');
    await expect(check([])).rejects.toThrow(/stack shop has too many services: .* may have 1536 KiB. Move some/);
    const removed = upTo(250).map((at) => `s${at + 1}`);
    await check(removed);
    for (const id of removed) await call('service.remove', { id });
    await write();
  });

  test('of a plan that makes a stack too large for a full history, from its first deploy on', async () => {
    const { call, describeService } = await openStack(0);
    const check = (count: number, largestBytes: number) => {
      const services = upTo(count).map((at) => ({ spec: describeService(at, 'app:1', at === 7 ? largestBytes : 80) }));
      return call('plan.check', { stack: 'shop', services });
    };
    await expect(check(2_000, 80)).rejects.toThrow(/^stack shop has too many .* have 2000, .* room for 15\d\d beside/);
    await expect(check(100, 490_000)).rejects.toThrow(/have 100, .* room for 6\d beside its largest spec, that of s7/);
    await check(60, 490_000);
  });

  test('of a plan whose second service is too large, or was so before', async () => {
    const { call, describeService, get, inflate } = await openStack(2);
    const check = (bytes: number) =>
      call('plan.check', {
        services: [0, 1].map((at) => ({ id: get(at).id, spec: describeService(at, 'app:2', at * bytes) })),
      });
    await expect(check(1_600_000)).rejects.toThrow(/^failed to update service s1: .* may have 480 KiB. Move /);
    await inflate(1, 1_000_000);
    await expect(check(80)).rejects.toThrow(/^failed to update service s1: .* at most 1.5 MiB/);
  });
});

test('a stack without room for a full history gets its fix and keeps a shorter one, but may not grow', async () => {
  const { call, describeService, get, stepOf, act, list } = await openStack(150, 80);
  const describe = (at: number, deploy: number) =>
    describeService(at, `app:${deploy}`, at === 0 && deploy >= 10 ? 490_000 : 80);
  const write = (at: number, deploy: number) =>
    call('service.update', {
      id: `s${at}`,
      version: get(at).meta.version,
      spec: describe(at, deploy),
      step: stepOf(deploy, at),
    });
  const listDeploys = () => findHistory(list())?.deploys.map(({ number }) => number);
  for (let deploy = 2; deploy <= 10; deploy++) for (const at of upTo(150)) await write(at, deploy);
  expect(listDeploys()).toHaveLength(10);
  // As after a rollback, each service now has a revision that no deploy has.
  await act('restart');
  const check = (added: number[], removedServices: string[] = []) => {
    const services = [{ id: get(0).id, spec: describe(0, 11) }, ...added.map((at) => ({ spec: describe(at, 11) }))];
    return call('plan.check', { stack: 'shop', services, removedServices });
  };
  await expect(check([150])).rejects.toThrow('too many services: it would have 151');
  await check([150], ['s149']);
  await check([]);
  await write(0, 11);
  expect(listDeploys()).toEqual([8, 9, 10, 11]);
  for (const service of list())
    expect([8, 9, 10].map((deploy) => findPoint(service, deploy)?.revision)).toEqual([8, 9, 10]);
});

test('the largest spec can be updated and rolled back, and a larger one that exists can be scaled', async () => {
  const { call, describeService, get, inflate } = await openStack(2, 490_000);
  const update = (at: number, spec: ServiceSpec, rollback = false) =>
    call('service.update', { id: get(at).id, version: get(at).meta.version, spec, rollback });
  await update(0, describeService(0, 'app:2'));
  await update(0, get(0).spec, true);
  await expect(update(0, describeService(0, 'app:2', 492_000))).rejects.toThrow('it has 482 KiB');
  await inflate(1, 600_000);
  await update(1, { ...get(1).spec, Mode: { Replicated: { Replicas: 10 } } });
  expect([get(0).revision, get(1).spec.Mode]).toEqual([3, { Replicated: { Replicas: 10 } }]);
});

test('the plan of a rollback may return to a larger spec that was stored before', async () => {
  const { call, describeService, get, inflate } = await openStack(1, 80);
  await inflate(0, 600_000);
  const services = [{ id: get(0).id, spec: get(0).spec }];
  await call('service.update', { id: 's0', version: get(0).meta.version, spec: describeService(0) });
  await expect(call('plan.check', { services })).rejects.toThrow('may have 480 KiB');
  expect((await call('plan.check', { services, restoredSecrets: [] })).services).toHaveLength(1);
});

/** Counts the objects that are read from the store and from transactions. */
function countReads(): { count: number } {
  const reads = { count: 0 };
  onTestFinished(() => void vi.restoreAllMocks());
  const lists = ['list', 'servicesOfStack', 'servicesBy', 'servicesUsingSecret', 'servicesUsingNetwork'] as const;
  for (const name of [...lists, 'get'] as const) {
    const read = State.prototype[name];
    Object.defineProperty(State.prototype, name, {
      value(this: State, ...keys: unknown[]) {
        const found = name === 'get' ? read.apply(this, keys) : [...read.apply(this, keys)];
        reads.count += Array.isArray(found) ? found.length : 1;
        return found;
      },
    });
    onTestFinished(() => void Object.defineProperty(State.prototype, name, { value: read }));
  }
  return reads;
}

const commands: Record<string, (stack: Stack, all: readonly number[]) => Promise<unknown>> = {
  'deploy --dry-run': ({ call, describeService, get }, all) =>
    call('plan.check', { services: all.map((at) => ({ id: get(at).id, spec: describeService(at, 'app:2') })) }),
  async deploy({ call, describeService, get, stepOf }, all) {
    for (const at of all) {
      const { id, meta } = get(at);
      await call('service.update', {
        id,
        version: meta.version,
        spec: describeService(at, 'app:2'),
        step: stepOf(2, at),
      });
    }
  },
  async rollback({ call, get }, all) {
    await call('stack.return', { id: 'shop', to: 1, isDone: false, isAutomatic: false });
    for (const at of all)
      await call('service.rollback', { id: get(at).id, version: get(at).meta.version, toDeploy: 1 });
    await call('stack.return', { id: 'shop', to: 1, isDone: true, isAutomatic: false });
  },
  'secret update': (stack) => stack.rotate('secret', 'second'),
  restart: (stack) => stack.act('restart'),
  stop: (stack) => stack.act('stop'),
  start: (stack) => stack.act('start'),
  async rm({ call, get }, all) {
    for (const at of all) await call('service.remove', { id: get(at).id });
  },
};

test('at ten times the services, each command on a stack reads at most twelve times the objects', async () => {
  const [small, large] = [await openStack(30, 80), await openStack(300, 80)];
  const reads = countReads();
  for (const [name, run] of Object.entries(commands)) {
    reads.count = 0;
    await run(small, upTo(30));
    const usual = reads.count;
    reads.count = 0;
    await run(large, upTo(300));
    expect.soft(reads.count / usual, name).toBeLessThanOrEqual(12);
  }
});

test('a deploy cannot give a service a replaced secret, although other services still need that version', async () => {
  const { call, rotate, describeService, stepOf } = await openStack(2, 80);
  await rotate('secret', 'second');
  await expect(call('service.create', { spec: describeService(2), step: stepOf(2, 0) })).rejects.toThrow(
    'secret pw got new content meanwhile',
  );
});
