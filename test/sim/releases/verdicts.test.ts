/** The exit code of a deploy and its entry in the history come from one verdict of the leader. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { RoutesClient } from '../../../src/client/routes.ts';
import { ServicesClient } from '../../../src/client/services.ts';
import { ClusterError } from '../../../src/lib/errors.ts';
import { MemoryExecutor } from '../../../src/worker/executor/memory.ts';
import { completed, describeServer, describeShop, healthy, Rig } from './rig.ts';

const describeNew = (image: string, more = {}) => describeServer(image, { 'x-progress-deadline': undefined, ...more });
const describeSite = (image: string, port: number) => describeNew(image, { 'x-routes': [`a.test:${port},tls=off`] });
const database = describeNew('mysql:8', { volumes: ['/srv/db:/var/lib/mysql'] });

/** Opens a stack in which the first container of MySQL fails in its first start. */
async function open(): Promise<Rig> {
  let isFirst = true;
  const { controller } = MemoryExecutor.prototype;
  const spy = vi.spyOn(MemoryExecutor.prototype, 'controller').mockImplementation(function (task, dependencies) {
    const real = controller.call(this, task, dependencies);
    if (task.spec.ContainerSpec.Image !== database.image || !isFirst) return real;
    isFirst = false;
    const firstStart = { state: 'cut', target: '/var/lib/mysql', isCertain: true };
    return {
      ...real,
      start: (signal) => real.start(signal).then(() => this.exit(task.id, 3)),
      status: async () => real.status().then((status) => status && { ...status, firstStart }),
    };
  });
  onTestFinished(() => spy.mockRestore());
  const rig = await Rig.open({ web: describeNew('web:1') });
  for (const { programs } of rig.world.agents) programs.showsListeners = true;
  return rig;
}

/** Deploys, and reads the outcome of the newest entry at the moment when the command ends. */
async function deploy(rig: Rig, added: object, flags = '--wait') {
  rig.services.added = added;
  const settle = vi.spyOn(rig, 'settle').mockResolvedValue();
  const { code, text } = await rig.deploy({}, flags);
  const outcome = await readOutcome(rig);
  settle.mockRestore();
  return { code, text, outcome };
}

async function readOutcome(rig: Rig): Promise<string> {
  const { text } = await rig.run('stack history --format {{.Outcome}} shop');
  return text.split('\n')[0];
}

/** Answers for the proxies, which the simulator lacks: a route accepts where its program does. */
function fakeProxies({ world }: Rig): void {
  const { list } = RoutesClient.prototype;
  const countAccepting = ({ ServiceID, Port }) =>
    [...world.leader().process.store.view.tasksOfService(ServiceID)].filter(({ status }) =>
      status.routed?.open.includes(Port),
    ).length;
  const spy = vi.spyOn(RoutesClient.prototype, 'list').mockImplementation(async function () {
    const all = await list.call(this);
    return { ...all, Routes: all.Routes.map((route) => ({ ...route, AcceptingTasks: countAccepting(route) })) };
  });
  onTestFinished(() => spy.mockRestore());
}

const failures = [
  ['a missing image', describeNew('absent:1'), 'is missing or denied', describeNew('api:1')],
  ['a route to another port', describeSite('good', 8080), 'listens on 0.0.0.0:80', describeSite('good', 80)],
  ['a program on loopback', describeSite('loopback', 80), 'listens on 127.0.0.1:80', describeSite('good', 80)],
  ['an interrupted first start', database, 'may be incomplete', { ...database, user: '1' }],
] as const;

test.each(failures)('%s fails the command and the entry, and its mend passes both', async (_, bad, cause, good) => {
  const rig = await open();
  const failed = await deploy(rig, bad);
  expect(failed).toEqual({
    code: 1,
    text: expect.stringContaining(cause),
    outcome: expect.stringMatching(new RegExp(`^failed.*${cause}`)),
  });
  if (bad === database) {
    expect(await deploy(rig, { ...database, user: '2' })).toMatchObject({ code: 1, outcome: failed.outcome });
    await rig.run('service accept-first-start shop_added');
  }
  expect(await deploy(rig, good)).toMatchObject({ code: 0, outcome: 'worked' });
});

test.each(failures)('%s fails the entry of a detached deploy', async (_, bad, cause) => {
  const rig = await open();
  expect(await deploy(rig, bad, '--detach')).toMatchObject({ code: 0 });
  await rig.world.pass(70_000);
  expect(await readOutcome(rig)).toMatch(new RegExp(`^failed.*${cause}`));
});

test('a route whose port is changed to a wrong one fails both, although no task is new', async () => {
  const rig = await open();
  expect(await deploy(rig, describeSite('good', 80))).toMatchObject({ code: 0, outcome: 'worked' });
  // Nodes that can tell at the write would have it refused.
  const showListeners = (shows: boolean) => {
    for (const { programs } of rig.world.agents) programs.showsListeners = shows;
  };
  showListeners(false);
  rig.world.clock.timer(5_000, () => showListeners(true));
  expect(await deploy(rig, describeSite('good', 8080))).toMatchObject({
    code: 1,
    text: expect.stringContaining('listens on 0.0.0.0:80'),
    outcome: expect.stringMatching(/^failed/),
  });
});

test('a route whose node cannot tell where the program listens fails neither', async () => {
  const rig = await open();
  for (const { programs } of rig.world.agents) programs.showsListeners = false;
  expect(await deploy(rig, describeSite('good', 8080))).toMatchObject({ code: 0, outcome: 'worked' });
});

test.each([
  ['moves to a new service that never listens', { added: describeNew('good'), heir: describeSite('deaf', 80) }],
  ['gets a wrong port, on a node that cannot tell', { added: describeSite('good', 8080) }],
])('a route that has worked and %s fails both, until it is mended', async (_, changed) => {
  const rig = await open();
  for (const { programs } of rig.world.agents) programs.showsListeners = false;
  fakeProxies(rig);
  for (const flags of ['--wait', '--detach']) {
    delete rig.services.heir;
    expect(await deploy(rig, describeSite('good', 80), '--prune')).toMatchObject({ code: 0, outcome: 'worked' });
    Object.assign(rig.services, changed);
    const { code, outcome } = await deploy(rig, changed.added, flags);
    if (flags === '--detach') await rig.world.pass(80_000);
    else expect([code, outcome]).toEqual([1, expect.stringMatching(/failed/)]);
    const closed = expect.stringMatching(/failed.*is closed/);
    expect([await readOutcome(rig), await deploy(rig, changed.added)]).toMatchObject([
      closed,
      { code: 1, outcome: closed },
    ]);
  }
});

test.each([
  ['a new service', undefined],
  ['a service that is scaled up', 2],
])('%s fails both while one replica fits no node', async (_, before) => {
  const rig = await open();
  const describeSpread = (replicas: number) =>
    describeServer('api:1', { deploy: { replicas, placement: { max_replicas_per_node: 1 } } });
  if (before !== undefined) await deploy(rig, describeSpread(before));
  expect(await deploy(rig, describeSpread(3))).toMatchObject({
    code: 1,
    outcome: expect.stringMatching(/^served in part, failed: shop_added: no progress/),
  });
  await rig.run('service scale shop_added=2');
  expect(await readOutcome(rig)).toBe('worked');
});

const nowhere = { placement: { constraints: ['node.labels.gpu == yes'] } };

test.each([
  ['a missing image', describeServer('absent:1')],
  ['a service that crashes', describeServer('bad:1')],
  ['a service that fits no node', describeServer('api:1', { deploy: nowhere })],
  ['a job that fits no node', describeServer('once:1', { deploy: { mode: 'replicated-job', ...nowhere } })],
])('%s fails the command and the entry at its own deadline', async (_, added) => {
  expect(await deploy(await open(), added)).toEqual({
    code: 1,
    text: expect.stringContaining('no progress within the progress deadline'),
    outcome: 'failed: shop_added: no progress within the progress deadline',
  });
});

test('a further attempt of a failing migration does not put the deadline of a command off', async () => {
  const rig = await open();
  rig.exits.bad = [3_000, 1];
  rig.services.migrate = { image: 'bad:1', restart: 'on-failure', 'x-progress-deadline': '60s' };
  await deploy(rig, describeNew('api:1', { depends_on: { migrate: completed } }), '--detach');
  await rig.world.pass(70_000);
  vi.spyOn(rig, 'settle').mockResolvedValue();
  const since = rig.world.clock.monotonic();
  expect(await rig.run('stack start shop')).toMatchObject({ code: 1, started: ['bad:1'] });
  expect(rig.world.clock.monotonic() - since).toBeLessThan(70_000);
});

test('the deadline of an entry counts from the end of a long migration, and a late start still works', async () => {
  const rig = await open();
  rig.services.migrate = { image: 'long:1', restart: 'no', 'x-progress-deadline': '12s' };
  rig.refuse('api:1', 'added');
  await deploy(rig, describeServer('api:1', { depends_on: { migrate: completed } }), '--detach');
  for (const [waitMs, outcome] of [
    [20_000, /^unfinished/],
    [16_000, /^unfinished: shop_added/],
    [12_000, /^failed: shop_added/],
  ] as const) {
    await rig.world.pass(waitMs);
    expect(await rig.read('stack history --format {{.Outcome}} shop')).toMatch(outcome);
  }
  rig.refused.clear();
  await rig.world.pass(40_000);
  expect(await readOutcome(rig)).toBe('worked');
});

async function readLast(rig: Rig) {
  const list = vi.spyOn(ServicesClient.prototype, 'listDeploys');
  await rig.read('stack history shop');
  const [last] = await list.mock.results[0].value;
  list.mockRestore();
  return last;
}

test('a password that crashes a service fails both, also after a rotation', async () => {
  const rig = await Rig.open({ web: describeServer('web:1', { secrets: ['pw'] }, { failure_action: 'rollback' }) });
  await rig.run('secret update shop_pw -', 'second');
  rig.writeFile('pw', 'third');
  rig.refuse('third', 'web');
  expect(await rig.deploy()).toMatchObject({ code: 1 });
  await rig.world.pass(10_000);
  expect(rig.listServing('web')).toEqual(['web:1 second']);
  expect(await readOutcome(rig)).toMatch(/^failed: shop_web: update rolled back/);
});

test('the entry names each service that has failed, with its own cause, and then those that waited', async () => {
  const rig = await Rig.open({ ...describeShop(), mail: describeServer('mail:1') });
  rig.services.added = describeServer('bad:1');
  expect(await rig.deploy({ migrate: 'bad:2', api: 'api:2', mail: 'bad:3' })).toMatchObject({ code: 1 });
  const { Failures, IsOpen, IsUnstored } = await readLast(rig);
  expect({ IsOpen, IsUnstored }).toEqual({});
  expect(Failures.at(-1)).toMatchObject({ Service: 'shop_api', IsBlocked: true });
  expect(Object.fromEntries(Failures.map(({ Service, Message }) => [Service, Message]))).toEqual({
    shop_added: 'no progress within the progress deadline',
    shop_api: expect.stringContaining('shop_migrate comes first'),
    shop_mail: expect.stringMatching(/update paused.*non-zero exit/),
    shop_migrate: expect.stringContaining('non-zero exit'),
  });
});

test('a route of an unchanged service that closes fails both, and the same deploy again', async () => {
  const rig = await open();
  fakeProxies(rig);
  const site = { ...describeSite('good', 80), 'x-progress-deadline': '12s' };
  await deploy(rig, site);
  const checks = rig.world.agents.map(({ programs }) => vi.spyOn(programs, 'check'));
  rig.services.web = describeServer('web:2', {}, { monitor: '20s' });
  rig.world.clock.timer(1_000, () => checks.map((check) => check.mockReturnValue('closed')));
  const failed = { code: 1, outcome: expect.stringMatching(/failed: shop_added: port 80 is closed/) };
  expect(await deploy(rig, site)).toMatchObject({ ...failed, text: expect.stringContaining('worked before this') });
  expect(await deploy(rig, site)).toMatchObject(failed);
  // It was closed before this deploy.
  rig.services.web = describeServer('web:3');
  expect(await deploy(rig, site)).toMatchObject({ code: 0, outcome: 'worked' });
});

/** Opens a stack with a site that works, and lets `proxy.reaches` say what its one proxy finds. */
async function openBehindProxy() {
  const rig = await open();
  const proxy = { reaches: (): boolean => true };
  const [host] = rig.world.agents;
  host.crash();
  host.accepting = () => ({ 'a.test': Number(proxy.reaches()) });
  await rig.world.pass(1_000);
  host.start();
  expect(await rig.run(`update --route-nodes node.hostname==${host.name}`)).toMatchObject({ code: 0 });
  const site = { ...describeSite('good', 80), 'x-progress-deadline': '12s' };
  expect(await deploy(rig, site)).toMatchObject({ code: 0, outcome: 'worked' });
  return { rig, proxy, site };
}

/** Whether a task from before the change of user is still among those that a proxy is given. */
function hasOldTask(rig: Rig): boolean {
  const tasks = [...rig.store.view.tasksOfService(rig.getService('added').id)];
  const isListed = ({ stopAskedAt = Infinity }) => rig.world.leader().process.clock.now() < stopAskedAt + 500;
  return tasks.some((task) => task.spec.ContainerSpec.User !== '1' && isListed(task));
}

describe('a route whose port is open, but which a proxy does not reach', () => {
  const unreached = expect.stringMatching(/failed: shop_added: a proxy reaches no task/);

  test.each(['--wait', '--detach'])('fails a deploy with %s, until the proxy reaches it', async (flags) => {
    const { rig, proxy, site } = await openBehindProxy();
    proxy.reaches = () => hasOldTask(rig);
    const result = await deploy(rig, { ...site, user: '1' }, flags);
    if (flags === '--detach') await rig.world.pass(30_000);
    else expect(result).toEqual({ code: 1, text: expect.stringContaining('worked before this'), outcome: unreached });
    expect(await readOutcome(rig)).toEqual(unreached);
    expect(await deploy(rig, { ...site, user: '1' })).toMatchObject({ code: 1, outcome: unreached });
    proxy.reaches = () => true;
    await rig.world.pass(15_000);
    expect(await readOutcome(rig)).toBe('worked');
  });

  test('fails a deploy that leaves its service alone, but not the next one', async () => {
    const { rig, proxy, site } = await openBehindProxy();
    rig.services.web = describeServer('web:2', {}, { monitor: '5s' });
    rig.world.clock.timer(3_000, () => (proxy.reaches = () => false));
    expect(await deploy(rig, site)).toMatchObject({ code: 1, outcome: unreached });
    rig.services.web = describeServer('web:3');
    expect(await deploy(rig, site)).toMatchObject({ code: 0, outcome: 'worked' });
  });

  test('fails nothing if the proxy is silent, and the command names its node', async () => {
    const { rig, site } = await openBehindProxy();
    const [host] = rig.world.agents;
    host.crash();
    host.routeAnswers = () => new Promise(() => {});
    await rig.world.pass(1_000);
    host.start();
    const text = expect.stringContaining(`WARNING: node ${host.name} does not answer, so it was not checked`);
    expect(await deploy(rig, { ...site, user: '1' })).toEqual({ code: 0, text, outcome: 'worked' });
  });

  test('fails nothing if the proxy is only late', async () => {
    const { rig, proxy, site } = await openBehindProxy();
    proxy.reaches = () => hasOldTask(rig);
    rig.world.clock.timer(12_000, () => (proxy.reaches = () => true));
    expect(await deploy(rig, { ...site, user: '1' })).toMatchObject({ code: 0, outcome: 'worked' });
  });
});

/** Sends a request to the leader while the next command waits. */
function interfere(rig: Rig, method: string, key: string, fields: object): void {
  const { world } = rig;
  world.clock.timer(3_000, () => {
    const { id, meta, spec } = rig.getService(key);
    void world.leader().process.manager.backend.call(method, { id, version: meta.version, spec, ...fields });
  });
}

test('a waiting write that a rollback drops fails the deploy, its entry and an update by hand', async () => {
  const rig = await Rig.open(describeShop());
  rig.exits.long = [8_000, 0];
  interfere(rig, 'service.update', 'api', { rollback: true });
  const deployed = await rig.deploy({ migrate: 'long:2', api: 'api:2' });
  expect([deployed.code, await readOutcome(rig)], deployed.text).toEqual([
    1,
    expect.stringMatching(/failed.*shop_api/),
  ]);
  await rig.update('migrate', '-d --image long:3');
  interfere(rig, 'service.update', 'api', { rollback: true });
  expect(await rig.update('api', '--image api:3')).toMatchObject({ code: 1, text: expect.stringContaining('dropped') });
  expect(rig.listRunning('api')).toEqual(['api:1']);
});

test('a restart during a deploy fails neither', async () => {
  const rig = await Rig.open({ web: describeServer('web:1', {}, { monitor: '6s' }) });
  interfere(rig, 'service.act', 'web', { verb: 'restart', of: 'service' });
  const { code, text } = await rig.deploy({ web: 'web:2' });
  expect([code, await readOutcome(rig)], text).toEqual([0, 'worked']);
});

test('a start fails if another command stops the service meanwhile', async () => {
  const rig = await Rig.open({ web: describeServer('web:1', {}, { monitor: '6s' }) });
  await rig.run('stack stop shop');
  interfere(rig, 'service.act', 'web', { verb: 'stop', of: 'service' });
  const stopped = { code: 1, text: expect.stringContaining('another command has stopped it') };
  expect(await rig.run('stack start shop')).toMatchObject(stopped);
});

test('a deploy to a stopped stack passes, and its start waits for the new code', async () => {
  const rig = await Rig.open(describeShop());
  await rig.run('stack stop shop');
  expect(await rig.deploy({ migrate: 'once:2', api: 'api:2' })).toMatchObject({ code: 0, started: [] });
  const { code, text, started } = await rig.run('stack start shop');
  expect([code, started, await readOutcome(rig)], text).toEqual([0, ['api:2', 'once:2', 'pg:1', 'web:1'], 'worked']);
});

test('a failed job that has left the file fails no later deploy', async () => {
  const rig = await open();
  const job = describeServer('bad:1', { restart: 'no', deploy: { mode: 'replicated-job' } });
  expect(await deploy(rig, job)).toMatchObject({ code: 1, outcome: expect.stringMatching(/^failed/) });
  rig.services.web = describeServer('web:2');
  delete rig.services.added;
  expect([(await rig.deploy()).code, await readOutcome(rig)]).toEqual([0, 'worked']);
});

test('a new service whose unchanged dependency keeps crashing fails both', async () => {
  const rig = await open();
  rig.services.db = describeServer('absent:1');
  await rig.deploy({}, '--detach');
  expect(await deploy(rig, describeServer('api:1', { depends_on: { db: healthy } }))).toMatchObject({
    code: 1,
    outcome: expect.stringMatching(/^failed: shop_added/),
  });
});

test('a repeat of a deploy that was rolled back still needs the service that it had added', async () => {
  const rig = await open();
  rig.services.web = describeServer('web:2');
  await deploy(rig, describeServer('bad:1'));
  await rig.run('stack rollback --to 1 shop');
  expect(await deploy(rig, describeServer('bad:1'))).toMatchObject({
    code: 1,
    outcome: expect.stringMatching(/failed: shop_added/),
  });
});

test('a deploy replaces a waiting write whose turn comes between its plan and its step', async () => {
  const rig = await Rig.open(describeShop());
  rig.exits.long = [4_000, 0];
  await rig.deploy({ migrate: 'long:2', api: 'api:2' }, '-d');
  const { update } = ServicesClient.prototype;
  // The command repeats a write with this refusal, which lets time pass.
  const spy = vi.spyOn(ServicesClient.prototype, 'update').mockImplementation(async function (...args) {
    if (rig.getService('api').next) throw new ClusterError('invalid', 'not yet', { details: { code: 'port_in_use' } });
    return update.apply(this, args);
  });
  onTestFinished(() => spy.mockRestore());
  const { code, text } = await rig.deploy({ api: 'api:3' });
  expect([code, rig.listRunning('api'), await readOutcome(rig)], text).toEqual([0, ['api:3'], 'worked']);
});
