/** Commands on more services than one batch has, and what completes them after an interruption. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { ConnectionError, DaemonError } from '../../../src/client/errors.ts';
import { ServicesClient } from '../../../src/client/services.ts';
import { sleep } from '../../../src/lib/clock.ts';
import { ClusterError } from '../../../src/lib/errors.ts';
import { batchStepsMax } from '../../../src/manager/controlapi/batches.ts';
import type { Service } from '../../../src/model/objects.ts';
import { Shell } from '../shell.ts';
import { describeServer, healthy, Rig } from './rig.ts';

const files = { secrets: ['pw'], configs: ['site'] };

/** `web` depends on `api`, and so many idle services share their files that the two are in different batches. */
function open(managers = 3): Promise<Rig> {
  const idle = Array.from({ length: batchStepsMax }, (_, at) => [
    `idle${at}`,
    { image: 'idle:1', deploy: { replicas: 0 }, ...files },
  ]);
  const web = describeServer('web:1', { depends_on: { api: healthy }, ...files });
  return Rig.open({ api: describeServer('api:1', files), ...Object.fromEntries(idle), web }, 0, managers);
}

/** Sends a request through a follower, and ends the leader after its first batch. Returns the error. */
async function interrupt(rig: Rig, how: 'crash' | 'stop', method: string, request: object): Promise<ClusterError> {
  const { world } = rig;
  const leader = world.leader();
  const { store } = leader.process;
  const transact = store.transact.bind(store);
  let isEnding = false;
  vi.spyOn(store, 'transact').mockImplementation(async (build, origin) => {
    const result = await transact(build, origin);
    if (!Array.isArray(result) || isEnding) return result;
    isEnding = true;
    if (how === 'crash') leader.crash();
    else await leader.process.raft.transferLeadership();
    return result;
  });
  const { backend } = world.managers.find((one) => one !== leader).process.manager;
  let failure: ClusterError | undefined;
  world.run(
    backend.call(method, request).then(
      () => expect.fail('it was not interrupted'),
      (error) => void (failure = error),
    ),
  );
  await world.until(() => (failure && world.leader() ? undefined : 'no answer'), 60_000);
  if (how === 'crash') world.run(leader.start());
  await world.pass(20_000);
  return failure;
}

const count = (rig: Rig, holds: (service: Service) => unknown) =>
  [...rig.store.view.list('service')].filter(holds).length;
const all = batchStepsMax + 2;

describe.each(['crash', 'stop'] as const)('after a %s of the leader between two batches', (how) => {
  const advice = how === 'stop' ? /The same command again does the rest/ : /./;

  test('the same secret update or config update does the rest', async () => {
    const rig = await open();
    for (const [kind, name, revision] of [
      ['secret', 'shop_pw', 2],
      ['config', 'shop_site', 3],
    ] as const) {
      const { id, meta, spec } = rig.store.view[`${kind}ByName`](name);
      const request = { id, version: meta.version, spec: { ...spec, Data: btoa('second') }, roll: true };
      expect(await interrupt(rig, how, `${kind}.update`, request)).toMatchObject({
        kind: 'deadline',
        message: expect.stringMatching(advice),
      });
      expect(count(rig, (one) => one.revision === revision)).toBe(batchStepsMax - 1);
      expect(await rig.run(`${kind} update -q ${name} -`, 'second')).toMatchObject({ code: 0, started: ['web:1'] });
      expect(count(rig, (one) => one.revision === revision)).toBe(all);
    }
    expect(['api', 'web'].flatMap((key) => rig.listServing(key))).toEqual([
      'api:1 second second',
      'web:1 second second',
    ]);
  });

  test('no dependant runs without its dependency, and the same stop or start does the rest', async () => {
    const rig = await open();
    for (const [verb, after] of [
      ['stop', []],
      ['start', ['api:1', 'web:1']],
    ] as const) {
      expect((await interrupt(rig, how, 'service.act', { verb, of: 'stack', id: 'shop' })).message).toMatch(advice);
      expect(rig.listRunning()).toEqual(['api:1']);
      expect((await rig.run(`stack ${verb} -q shop`)).code).toBe(0);
      expect([rig.listRunning(), count(rig, (one) => one.stopped)]).toEqual([after, verb === 'stop' ? all : 0]);
    }
  });
});

test('a dependency that fails with the new password before the next batch keeps it from its dependant', async () => {
  const rig = await open(1);
  const { store, world } = rig;
  const transact = store.transact.bind(store);
  vi.spyOn(store, 'transact').mockImplementation(async (build, origin) => {
    const result = await transact(build, origin);
    if (Array.isArray(result) && result.includes('shop_api')) await sleep(world.clock, 8_000);
    return result;
  });
  rig.refuse('typo', 'api', 'web');
  expect((await rig.run('secret update -q shop_pw -', 'typo')).code).toBe(1);
  await world.pass(60_000);
  expect([rig.getService('api').updateStatus.state, rig.listServing('web')]).toEqual(['paused', ['web:1 first plain']]);
});

test.each(['a lost connection', 'Ctrl-C'])(
  'a rollback that %s interrupts prints the --to that completes it',
  async (cause) => {
    const rig = await Rig.open({ api: describeServer('api:1'), web: describeServer('web:1') });
    await rig.deploy({ api: 'api:2', web: 'web:2' });
    const handlers = new Set<() => void>();
    const onInterrupt = (handle: () => void) => (handlers.add(handle), () => handlers.delete(handle));
    const { returnAll } = ServicesClient.prototype;
    const spy = vi.spyOn(ServicesClient.prototype, 'returnAll');
    onTestFinished(() => spy.mockRestore());
    spy.mockImplementationOnce(async function (ids, target) {
      await returnAll.call(this, ids.slice(0, 1), target);
      if (cause === 'Ctrl-C') for (const handle of handlers) handle();
      throw new ConnectionError('the line is cut', { sent: true });
    });
    const { code, stderr } = await new Shell(rig.world).run('stack rollback --with-secrets shop', undefined, {
      onInterrupt,
    });
    const [, line] = /To complete it, run "tscluster (.*)"$/m.exec(stderr) ?? expect.fail(stderr);
    expect([code, line]).toEqual([cause === 'Ctrl-C' ? 130 : 1, 'stack rollback --to 1 --with-secrets shop']);
    expect([(await rig.run(line)).code, rig.listRunning()]).toEqual([0, ['api:1', 'web:1']]);
  },
);

describe('a rollback, an ordered stop and a removal of four services', () => {
  const keys = ['a', 'b', 'c'];
  const together = ['returnAll', 'stopAll', 'removeAll'] as const;

  /** Runs the three commands, and counts their requests by the client's method. */
  async function countWrites(prepare: () => void = () => {}): Promise<Record<string, number>> {
    const dependants = keys.map((key) => [key, describeServer('app:1', { depends_on: { db: healthy } })]);
    const rig = await Rig.open({ db: describeServer('pg:1'), ...Object.fromEntries(dependants) });
    await rig.deploy(Object.fromEntries(keys.map((key) => [key, 'app:2'])));
    const names = [...together, 'rollback', 'act', 'remove'] as const;
    prepare();
    const spies = names.map((name) => vi.spyOn(ServicesClient.prototype, name));
    onTestFinished(() => void vi.restoreAllMocks());
    for (const [line, running] of [
      ['stack rollback shop', ['app:1', 'app:1', 'app:1', 'pg:1']],
      ['stack stop shop', []],
      ['stack rm shop', []],
    ] as const) {
      const { code, text } = await rig.run(line);
      expect([code, rig.listRunning()], text).toEqual([0, running]);
      for (const key of keys) expect(text).toContain(`shop_${key}`);
    }
    expect(rig.store.view.count('service')).toBe(0);
    return Object.fromEntries(names.map((name, at) => [name, spies[at].mock.calls.length]));
  }

  test('send no request for a single service', async () => {
    expect(await countWrites()).toEqual({ returnAll: 1, stopAll: 1, removeAll: 1, rollback: 0, act: 1, remove: 0 });
  });

  test('ask for each service after a refusal', async () => {
    const counts = await countWrites(() => {
      for (const name of together)
        vi.spyOn(ServicesClient.prototype, name).mockRejectedValue(new DaemonError(400, 'one of them is refused'));
    });
    expect(counts).toMatchObject({ rollback: 3, act: 4, remove: 4 });
  });
});

test('a stack command whose answer is lost says once how to complete it, and a refusal does not', async () => {
  const rig = await Rig.open({ api: describeServer('api:1') });
  const spy = vi.spyOn(ServicesClient.prototype, 'act');
  onTestFinished(() => spy.mockRestore());
  const fail = async (error: Error) => {
    spy.mockRejectedValueOnce(error);
    const { code, text } = await rig.run('stack stop -d shop');
    expect(code).toBe(1);
    return text;
  };
  const rest = 'The same command again does the rest.';
  const cause = new ConnectionError('it broke', { sent: true });
  expect(await fail(new ConnectionError('it broke\nDo not repeat it.', { sent: true, cause }))).toBe(
    `Error: it broke\nThe change may be incomplete. ${rest}\n`,
  );
  expect(await fail(new DaemonError(504, 'it went away'))).toContain(`it went away\nThe change may be incomplete.`);
  expect(await fail(new DaemonError(504, rest))).toBe(`Error response from daemon: ${rest}\n`);
  expect(await fail(new DaemonError(400, 'no'))).toBe('Error response from daemon: no\n');
});

test('a repeated secret update does not warn of a wait that ends by itself', async () => {
  const web = describeServer('web:1', { depends_on: { api: healthy }, ...files });
  const rig = await Rig.open({ api: describeServer('api:1', files), web });
  await rig.run('secret update -d shop_pw -', 'second');
  expect(rig.getService('web').next?.rotation).toBeDefined();
  const { code, text } = await rig.run('secret update -q shop_pw -', 'second');
  expect([code, text, rig.listServing('web')]).toEqual([
    0,
    expect.not.stringContaining('WARNING'),
    ['web:1 second plain'],
  ]);
});
