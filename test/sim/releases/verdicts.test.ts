/** The exit code of a deploy and its entry in the history come from one verdict of the leader. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { RoutesClient } from '../../../src/client/routes.ts';
import { MemoryExecutor } from '../../../src/worker/executor/memory.ts';
import { completed, describeServer, Rig } from './rig.ts';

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
  expect(await deploy(rig, describeSite('good', 8080))).toMatchObject({
    code: 1,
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
