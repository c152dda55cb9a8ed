/** Which failures of a new service or release end a wait early, and which keep it. */
import { afterEach, expect, test, vi } from 'vitest';
import { ClusterError } from '../../src/lib/errors.ts';
import * as verdicts from '../../src/releases/start-verdict.ts';
import { MemoryExecutor } from '../../src/worker/executor/memory.ts';
import { isAll } from '../support/tier.ts';
import { describeServer, healthy, Rig } from './releases/rig.ts';

afterEach(() => void vi.restoreAllMocks());

const soon = 'no task can start, since';
const describeNew = (image: string, more = {}) => describeServer(image, { 'x-progress-deadline': undefined, ...more });
const open = () => Rig.open({ web: describeNew('web:1') });

function failImage({ world }: Rig, image: string, error?: ClusterError): void {
  for (const { executor } of world.agents) executor.failImage(image, error);
}

/** Lets the nodes record this for each task of the image `bad:1`. */
function recordReason(reason: string | undefined): void {
  const { controller } = MemoryExecutor.prototype;
  vi.spyOn(MemoryExecutor.prototype, 'controller').mockImplementation(function (task, dependencies) {
    const isBad = task.spec.ContainerSpec.Image === 'bad:1';
    return { ...controller.call(this, task, dependencies), failureReason: () => (isBad ? reason : undefined) };
  });
}

/** Deploys, and measures the simulated time until the command's verdict is printed. */
async function deploy(rig: Rig, flags = '--wait') {
  const { clock } = rig.world;
  const since = clock.monotonic();
  const settle = vi.spyOn(rig, 'settle').mockResolvedValue();
  const result = await rig.deploy({}, flags);
  settle.mockRestore();
  return { ...result, seconds: (clock.monotonic() - since) / 1000 };
}

test('a missing image fails its service and its dependant, also in a second run, and the cluster keeps trying', async () => {
  const rig = await open();
  rig.services.api = describeNew('absent:1');
  rig.services.front = describeNew('front:1', { depends_on: { api: healthy } });
  const { code, text, seconds } = await deploy(rig);
  expect([code, seconds >= 30 && seconds < 60], text).toEqual([1, true]);
  expect(text).toContain(`shop_api: Error: ${soon} the registry says that the image absent:1 is missing or denied`);
  expect(text).toContain('shop_front: Error: it waits for shop_api, which has failed');
  expect(await deploy(rig)).toMatchObject({ code: 1, text: expect.stringContaining(soon) });
  failImage(rig, 'absent:1');
  // The next try is over a minute away, and the leader's verdict stands until then.
  await rig.world.pass(60_000);
  expect(await deploy(rig)).toMatchObject({ code: 0 });
});

test('service create fails for a denied image', async () => {
  const rig = await open();
  failImage(rig, 'private:1', new ClusterError('permission_denied', 'pull access denied'));
  const { code, text } = await rig.run('service create --no-resolve-image --name api private:1');
  expect([code, text]).toEqual([1, expect.stringContaining(`Error: ${soon}`)]);
});

test.each([
  ['program', 'the program to run'],
  ['user', 'the user or group'],
  ['check-program', 'the program of the health check'],
])('an image that lacks its %s fails, also under --timeout', async (reason, words) => {
  const rig = await open();
  recordReason(reason);
  rig.services.api = describeNew('bad:1');
  const { code, text } = await deploy(rig, '--wait --timeout 15m');
  expect([code, text]).toEqual([1, expect.stringContaining(`${soon} the image bad:1 lacks ${words}`)]);
});

test('the command awaits its other services, and --rollback-on-failure takes them back', async () => {
  const rig = await open();
  rig.services.api = describeNew('absent:1');
  rig.services.web = describeNew('web:2', { deploy: { update_config: { monitor: '50s' } } });
  const { code, text } = await deploy(rig, '--rollback-on-failure');
  expect(text).toMatch(/shop_api: failed.*shop_web converged.*no task can start.*has rolled back shop_web/s);
  expect([code, rig.listRunning('web')]).toEqual([1, ['web:1']]);
});

test.each([
  ['sets its own deadline', { 'x-progress-deadline': '10m' }, '--wait', 'not_found'],
  ['is awaited under --timeout', {}, '--wait --timeout 15m', 'not_found'],
  ['meets an outage of the registry', {}, '--wait', 'unavailable'],
  ['lacks a path on its node', {}, '--wait', 'failed_precondition'],
] as const)('a new service that %s deploys when it can start after a minute', async (_, more, flags, kind) => {
  const rig = await open();
  failImage(rig, 'api:1', new ClusterError(kind, 'No such image'));
  rig.world.clock.timer(60_000, () => failImage(rig, 'api:1'));
  rig.services.api = describeNew('api:1', more);
  expect(await deploy(rig, flags)).toMatchObject({ code: 0 });
});

test.each([
  ['the node records no reason', undefined],
  ['a newer node records an unknown reason', 'licence'],
])('the wait goes on if %s', async (_, reason) => {
  const rig = await open();
  recordReason(reason);
  failImage(rig, 'bad:1', new ClusterError('not_found', 'No such image'));
  rig.world.clock.timer(60_000, () => (delete rig.exits.bad, failImage(rig, 'bad:1')));
  rig.services.api = describeNew('bad:1');
  expect(await deploy(rig)).toMatchObject({ code: 0 });
});

test('a new service that crashes for a minute, until its database is there, deploys', async () => {
  const rig = await open();
  rig.refuse('api:1', 'api');
  rig.world.clock.timer(60_000, () => rig.refused.clear());
  rig.services.api = describeNew('api:1');
  const { code, text, seconds } = await deploy(rig, '--rollback-on-failure');
  expect([code, seconds > 60, rig.listRunning('api')], text).toEqual([0, true, ['api:1']]);
});

test('a service of which one task runs is awaited, although a node is denied its image', async () => {
  const rig = await open();
  rig.world.agents[0].executor.failImage('api:1', new ClusterError('permission_denied', 'denied'));
  rig.world.clock.timer(60_000, () => failImage(rig, 'api:1'));
  rig.services.api = describeNew('api:1', { deploy: { mode: 'global' } });
  expect(await deploy(rig)).toMatchObject({ code: 0 });
});

/** Denies the image on the first nodes that are asked for it. */
function denyOnFirstNodes({ world }: Rig, image: string, count: number): void {
  const denied = new Set<MemoryExecutor>();
  for (const { executor } of world.agents) {
    const controller = executor.controller.bind(executor);
    executor.controller = (task, dependencies) => {
      if (task.spec.ContainerSpec.Image === image && denied.size < count) denied.add(executor);
      if (denied.has(executor)) executor.failImage(image, new ClusterError('permission_denied', 'pull access denied'));
      return controller(task, dependencies);
    };
  }
}

const withDelay = (delay?: string) => ({ deploy: { update_config: { monitor: '1s' }, restart_policy: { delay } } });

test.each([undefined, '10s', '60s'])(
  'a release is kept if one node of two is denied its image, with a restart delay of %s',
  async (delay) => {
    const rig = await open();
    denyOnFirstNodes(rig, 'api:1', 1);
    rig.services.api = describeNew('api:1', withDelay(delay));
    const { code, text } = await rig.deploy({ web: 'web:2' }, '--rollback-on-failure');
    expect([code, rig.listRunning()], text).toEqual([0, ['api:1', 'web:2']]);
  },
);

test('a release is kept if its image arrives after 5 s, and the restart delay is a minute', async () => {
  const rig = await open();
  failImage(rig, 'api:1', new ClusterError('not_found', 'No such image'));
  rig.world.clock.timer(5_000, () => failImage(rig, 'api:1'));
  rig.services.api = describeNew('api:1', withDelay('60s'));
  const { code, text } = await rig.deploy({ web: 'web:2' }, '--rollback-on-failure');
  expect([code, rig.listRunning()], text).toEqual([0, ['api:1', 'web:2']]);
});

test.each([
  ['is pinned to the denied node', { deploy: { placement: { constraints: ['node.hostname==a1'] } } }],
  ['has three replicas', { deploy: { replicas: 3 } }],
  ['is global', { deploy: { mode: 'global' } }],
  ['is a job', { deploy: { mode: 'replicated-job' } }],
])('a new service without its image that %s fails early, also without a task history', async (_, more) => {
  const rig = await open();
  await rig.run('update --task-history-limit 0');
  rig.services.api = describeNew('absent:1', more);
  const { code, text } = await deploy(rig);
  expect([code, text]).toEqual([1, expect.stringContaining(soon)]);
});

test('against a leader that sends no verdict, the wait goes on', async () => {
  const rig = await open();
  vi.spyOn(verdicts, 'findStartVerdict').mockReturnValue(undefined);
  recordReason('program');
  rig.services.api = describeNew('bad:1');
  const { code, text } = await deploy(rig, '--timeout 90s');
  expect([code, text]).toEqual([1, expect.stringMatching(/Error: .*1m30s; the cluster keeps trying/)]);
});

test('a timeout that follows a rejected task does not deny that failure', async () => {
  const rig = await open();
  rig.services.api = describeNew('absent:1');
  const { text } = await deploy(rig, '--rollback-on-failure --timeout 45s');
  expect(text).toMatch(/rejected.*\nNot rolling back: the wait has ended while the cluster keeps trying/s);
});

const crashing = 'its tasks have kept crashing for 2 minutes';

test('a new service that keeps crashing fails after two minutes, and at its next crash in a second run', async () => {
  const rig = await open();
  await rig.run('update --task-history-limit 0');
  rig.services.api = describeNew('bad:1');
  const { code, text, seconds } = await deploy(rig);
  expect([code, text, seconds > 120 && seconds < 130]).toEqual([1, expect.stringContaining(crashing), true]);
  expect(await rig.read('stack history shop')).toContain(crashing);
  const again = await deploy(rig);
  expect([again.code, again.seconds < 90], again.text).toEqual([1, true]);
});

test('a new service that crashes until the database of its deploy works, after 150 s, deploys', async () => {
  const rig = await Rig.open({ web: describeNew('web:1') }, 0, 1, { commandMaxMs: 300_000 });
  startSlowly(rig, 'pg:1', { afterMs: 150_000, isChecked: true });
  rig.refuse('api:1', 'api');
  rig.world.clock.timer(152_000, () => rig.refused.clear());
  Object.assign(rig.services, { api: describeNew('api:1'), db: describeNew('pg:1') });
  const { code, text } = await deploy(rig, '--rollback-on-failure');
  expect([code, rig.listRunning('api')], text).toEqual([0, ['api:1']]);
});

if (isAll) {
  test('an update that waits for a new service is dropped when that has crashed for two minutes', async () => {
    const rig = await open();
    startSlowly(rig, 'bad:1', { afterMs: 1_000, isChecked: true });
    rig.services.api = describeNew('bad:1');
    rig.services.web = describeNew('web:2', { depends_on: { api: healthy } });
    expect(await deploy(rig)).toMatchObject({ code: 1, text: expect.stringContaining(crashing) });
    delete rig.exits.bad;
    await rig.world.pass(120_000);
    expect(rig.listRunning()).toEqual(['bad:1', 'web:1']);
  });

  test('service create fails for a program that keeps crashing', async () => {
    const rig = await open();
    const { code, text } = await rig.run('service create --no-resolve-image --name api bad:1');
    expect([code, text]).toEqual([1, expect.stringContaining(`Error: ${crashing}`)]);
  });

  test.each([
    ['sets its own deadline', { 'x-progress-deadline': '10m' }, '--wait'],
    ['is awaited under --timeout', {}, '--wait --timeout 15m'],
  ])('a new service that %s may crash for longer', async (_, more, flags) => {
    const rig = await open();
    rig.refuse('api:1', 'api');
    rig.world.clock.timer(130_000, () => rig.refused.clear());
    rig.services.api = describeNew('api:1', more);
    expect(await deploy(rig, flags)).toMatchObject({ code: 0 });
  });
}

/** Lets the programs of an image listen only on a port for admins at first. */
function startSlowly({ world }: Rig, image: string, { afterMs, isChecked }): void {
  const { clock } = world;
  const isSlow = ({ spec }) => spec.ContainerSpec.Image === image;
  for (const { programs, executor } of world.agents) {
    const [started, controller] = [programs.started.bind(programs), executor.controller.bind(executor)];
    programs.listListeners = async () => [{ address: '0.0.0.0', port: 9090 }];
    programs.started = (task) => {
      started(task);
      if (isSlow(task)) programs.starts.get(task.id).listensAt += afterMs;
    };
    executor.controller = (task, dependencies) => {
      const real = controller(task, dependencies);
      const turnHealthy = () => new Promise((resolve) => clock.timer(afterMs, resolve));
      return isChecked && isSlow(task) ? { ...real, start: (signal) => real.start(signal).then(turnHealthy) } : real;
    };
  }
}

const describeSite = (image: string, more = {}) => describeNew(image, { 'x-routes': ['a.test:80,tls=off'], ...more });

test('a release that listens on another port than its route fails after a minute, and the old one serves on', async () => {
  const rig = await Rig.open({ web: describeSite('web:1') });
  startSlowly(rig, 'web:2', { afterMs: Number.POSITIVE_INFINITY, isChecked: false });
  rig.services.web = describeSite('web:2');
  const { code, text, seconds } = await deploy(rig);
  expect([code, seconds > 60 && seconds < 80], text).toEqual([1, true]);
  expect(await rig.read('stack history shop')).toMatch(/failed.*after 60 s.*listens on 0\.0\.0\.0:9090/);
  expect(rig.listRunning('web')).toContain('web:1');
});

test('a release that listens on a port for admins for 80 s deploys, if its health check is still starting', async () => {
  const rig = await Rig.open({ web: describeSite('web:1') });
  startSlowly(rig, 'web:2', { afterMs: 80_000, isChecked: true });
  const { code, text } = await rig.deploy({ web: 'web:2' });
  expect([code, rig.listRunning('web')], text).toEqual([0, ['web:2']]);
});

if (isAll)
  test('without a health check, such a release needs its own deadline, but its restart does not', async () => {
    const rig = await Rig.open({ web: describeSite('web:1') });
    startSlowly(rig, 'web:2', { afterMs: 80_000, isChecked: false });
    rig.services.web = describeSite('web:2', { 'x-progress-deadline': '5m' });
    expect(await deploy(rig)).toMatchObject({ code: 0 });
    await rig.update('web', '--label-rm tscluster.update.progress-deadline');
    expect(await rig.run('service restart shop_web')).toMatchObject({ code: 0 });
  });
