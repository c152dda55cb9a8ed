import { expect, test } from 'vitest';
import { nginx, obedient, type World, worldOf } from '../manager/orchestrator/testing/world.ts';
import { TaskState } from '../model/task-state.ts';
import { forecast } from '../scheduler/index.ts';
import { serviceOutcome } from '../tasks/outcome.ts';
import { reported } from '../tasks/report.ts';
import { serviceProblems } from './services.ts';

const problems = (world: World) => serviceProblems(world.store.view, world.clock.time)(world.get('web'));
const codes = (world: World) => problems(world).map(({ level, code }) => `${level} ${code}`);
const end = async (world: World, state, thenMs = 0) => {
  await world.report(world.running('web')[0].id, state);
  await world.advance(thenMs);
};

test('a first deploy, an update, scaling and a drain are at no moment a fault', async () => {
  const world = await worldOf(3);
  const seen = new Set<string>();
  world.check = () => world.get('web') && codes(world).forEach((code) => seen.add(code));
  await world.service('web', 2);
  await world.service('web', 3, nginx({}, 'nginx:2'));
  await world.advance(60_000);
  await world.node('n1', { Availability: 'drain' });
  await world.advance(60_000);
  expect([world.running('web').length, [...seen]]).toEqual([3, []]);
});

test('a task that crashes every 45 s is a problem also while it runs, until one lasts', async () => {
  const world = await worldOf(1);
  await world.service('web', 1);
  await end(world, TaskState.failed, 50_000);
  await end(world, TaskState.failed, 50_000);
  expect(codes(world)).toEqual([]);
  await end(world, TaskState.failed, 50_000);
  expect(problems(world)).toMatchObject([
    { code: 'crash-loop', level: 'warning', remedy: [{ run: 'tscluster service logs web' }] },
  ]);
  await world.advance(60_000);
  expect(codes(world)).toEqual([]);
});

test('a worker that exits with 0 to renew itself is no problem', async () => {
  const world = await worldOf(1);
  await world.service('web', 1);
  for (let round = 0; round < 4; round++) await end(world, TaskState.complete, 50_000);
  expect(codes(world)).toEqual([]);
});

test('a command that keeps ending with 0 gets advice while nothing runs', async () => {
  const world = await worldOf(1);
  await world.service('web', 1);
  for (const thenMs of [50_000, 50_000, 100]) await end(world, TaskState.complete, thenMs);
  expect(codes(world)).toEqual(['advice keeps-ending']);
});

const Ports = [{ TargetPort: 80, PublishedPort: 80, Protocol: 'tcp', PublishMode: 'host' }];
const routed = { Labels: { 'tscluster.routes': 'a.test:80,tls=off' } };
const onFailure = { TaskTemplate: nginx({ RestartPolicy: { Condition: 'on-failure' } }) };

test.each([
  ['a route', routed, ['critical site-down']],
  ['a port', { EndpointSpec: { Ports } }, ['critical site-down']],
  ['a route, on each node', { ...routed, Mode: { Global: {} } }, ['critical site-down']],
  ['a port, as a job', { EndpointSpec: { Ports }, Mode: { ReplicatedJob: {} } }, []],
  ['neither', {}, []],
])('whether a service with %s is down once it has completed', async (_, spec, expected) => {
  const world = await worldOf(1);
  await world.spec('web', { ...onFailure, ...spec });
  const [task] = world.store.view.list('task');
  await world.report(task.id, TaskState.complete);
  await world.advance(1_000);
  expect(codes(world)).toEqual(expected);
});

test('a migration with a port, and a site without replicas, are not down', async () => {
  const world = await worldOf(1);
  await world.spec('web', { ...onFailure, EndpointSpec: { Ports } });
  await world.spec('app', { Labels: { 'tscluster.depends-on': 'web=service_completed_successfully' } });
  await end(world, TaskState.complete, 600_000);
  expect(codes(world)).toEqual([]);
  await world.spec('app', { Labels: {} });
  expect(codes(world)).toEqual(['critical site-down']);
  await world.spec('web', { Mode: { Replicated: { Replicas: 0 } } });
  await world.advance(600_000);
  expect(codes(world)).toEqual([]);
});

test.each([
  [60_000, 'not-starting'],
  [3_600_000, 'migration-failed'],
])(
  'a service that has never run is down once its migration is, and not while that runs for %i ms',
  async (runMs, code) => {
    const world = await worldOf(1);
    const TaskTemplate = nginx({ RestartPolicy: { Condition: 'none' } });
    await world.spec('migrate', { TaskTemplate, Mode: { ReplicatedJob: {} } });
    await world.spec('web', { Labels: { 'tscluster.depends-on': 'migrate=service_completed_successfully' } });
    const next = { records: {}, at: world.clock.time, after: [{ name: 'migrate', revision: 1 }] };
    await world.store.transact((tx) => tx.update('service', { ...tx.serviceByName('web'), next }));
    await world.advance(runMs);
    expect(codes(world)).toEqual([]);
    await world.node('n1', { state: 'down' });
    expect(problems(world)).toMatchObject([
      { code, level: 'critical', remedy: [{ run: 'tscluster service explain migrate' }] },
    ]);
    const [own] = serviceProblems(world.store.view, world.clock.time)(world.get('migrate'));
    expect(own.text).toMatch(/allows no other task, .*: tscluster node rm n1$/);
  },
);

test('a released task is restarted while a later migration runs', async () => {
  const world = await worldOf(1);
  const migrate = (Image: string) => ({ TaskTemplate: nginx({}, Image), Mode: { ReplicatedJob: {} } });
  await world.spec('migrate', migrate('migrate:1'));
  await world.report(world.tasks('migrate')[0].id, TaskState.complete);
  world.agent = () => undefined;
  await world.spec('web', { Labels: { 'tscluster.depends-on': 'migrate=service_completed_successfully' } });
  await world.advance(60_000);
  await world.spec('migrate', migrate('migrate:2'));
  await world.report(world.tasks('web')[0].id, TaskState.rejected);
  await world.advance(60_000);
  expect([world.tasks('web').at(-1).status.err, codes(world)]).toEqual(['', ['critical restarting']]);
});

test('a site that keeps ending with 0 at once is down also while it runs, and one that renews itself is not', async () => {
  const world = await worldOf(1);
  await world.spec('web', routed);
  for (let round = 0; round < 4; round++) await end(world, TaskState.complete, 310_000);
  await end(world, TaskState.complete, 6_000);
  expect(codes(world)).toEqual([]);
  await end(world, TaskState.complete, 100);
  expect(codes(world)).toEqual(['critical site-down']);
  await world.advance(6_000);
  expect([world.running('web').length, codes(world)]).toEqual([1, ['critical site-down']]);
  await world.advance(10_000);
  expect(codes(world)).toEqual([]);
});

test.each([
  [35_000, ['warning keeps-ending']],
  [240_000, ['warning keeps-ending']],
  [600_000, []],
])('a site that ends with 0 every %i ms has %j, between its tasks as while they run', async (everyMs, expected) => {
  const world = await worldOf(1);
  await world.spec('web', { EndpointSpec: { Ports } });
  for (const thenMs of [everyMs, everyMs]) await end(world, TaskState.complete, thenMs);
  expect(codes(world)).toEqual([]);
  await end(world, TaskState.complete, 100);
  expect(codes(world)).toEqual(expected);
  await world.advance(everyMs);
  expect(codes(world)).toEqual(expected);
  await world.advance(everyMs + 1_000);
  expect(codes(world)).toEqual([]);
});

test('a closed route is blamed on exits with 0 once there are some, whose warning stays beside it', async () => {
  const world = await worldOf(1);
  await world.spec('web', routed);
  for (let round = 0; round < 3; round++) await end(world, TaskState.complete, round < 2 ? 45_000 : 6_000);
  const [task] = world.running('web');
  const status = { ...task.status, routed: { open: [], closed: [80] } };
  await world.store.transact((tx) => tx.update('task', reported(task, status, tx.now)));
  await world.advance(35_000);
  expect(codes(world)).toEqual(['critical site-down', 'warning keeps-ending']);
  expect(problems(world)[0].text).toMatch(/because its command ends with 0 before it listens$/);
});

test.each([
  ['a site', routed, [true, true, true, true]],
  ['a worker', {}, [true, true, true, false]],
])('which exits with 0 of %s keep their output', async (_, spec, expected) => {
  const world = await worldOf(1);
  await world.spec('web', spec);
  for (const isStored of expected) {
    const [task] = world.running('web');
    const status = { ...task.status, state: TaskState.complete, output: { log: 'why' } };
    expect('output' in reported(task, status, 0)).toBe(isStored);
    await end(world, TaskState.complete, 50_000);
  }
});

test('a site that takes over three minutes to start is down, and an update of an old one is not', async () => {
  const world = await worldOf(1);
  world.agent = () => TaskState.starting;
  await world.spec('web', routed);
  await world.advance(170_000);
  expect(codes(world)).toEqual([]);
  await world.advance(20_000);
  expect(codes(world)).toEqual(['critical site-down']);
  world.agent = obedient;
  await world.advance(3600_000);
  const seen = new Set<string>();
  world.check = () => codes(world).forEach((code) => seen.add(code));
  await world.spec('web', { TaskTemplate: nginx({}, 'nginx:2') });
  await world.advance(60_000);
  expect([world.running('web').length, [...seen]]).toEqual([1, []]);
});

test('a task that never gets healthy is a problem after the progress deadline', async () => {
  const world = await worldOf(1);
  world.agent = () => TaskState.starting;
  await world.service('web', 1);
  await world.advance(590_000);
  expect(codes(world)).toEqual([]);
  await world.advance(20_000);
  expect(codes(world)).toEqual(['critical not-starting']);
});

test('its failing check is a warning before that, and does not put the deadline off', async () => {
  const world = await worldOf(1);
  world.agent = () => TaskState.starting;
  await world.service('web', 1);
  await world.advance(300_000);
  const [task] = world.tasks();
  await world.store.transact((tx) => tx.update('task', reported(task, { ...task.status, failingCheck: 'no' }, tx.now)));
  expect(codes(world)).toEqual(['warning health-failing']);
  await world.advance(310_000);
  expect(codes(world)).toEqual(['critical not-starting', 'warning health-failing']);
});

test('a release that was rolled back is a problem for a day, unless a user did that', async () => {
  const world = await worldOf(1);
  await world.spec('web', { UpdateConfig: { Parallelism: 1, FailureAction: 'rollback' } });
  world.agent = (task) => (task.spec.ContainerSpec.Image === 'bad' ? TaskState.rejected : obedient(task));
  await world.spec('web', { TaskTemplate: nginx({}, 'bad') });
  await world.advance(60_000);
  expect(codes(world)).toEqual(['warning rolled-back']);
  await world.advance(24 * 3600_000);
  expect(codes(world)).toEqual([]);
  await world.spec('web', { TaskTemplate: nginx({}, 'good') });
  await world.rollback('web');
  await world.advance(60_000);
  expect([world.get('web').updateStatus.state, codes(world)]).toEqual(['rollback_completed', []]);
});

test.each([
  [{ Condition: 'none' }, 'complete', 'succeeded', []],
  [{ Condition: 'none' }, 'failed', 'failed', ['critical given-up']],
  [{ Condition: 'on-failure' }, 'complete', 'succeeded', []],
  [{ Condition: 'on-failure', MaxAttempts: 1 }, 'failed', 'open', ['critical restarting']],
])('with %j, a task that is %s makes the service %s', async (RestartPolicy, state, outcome, expected) => {
  const world = await worldOf(1);
  await world.service('web', 1, nginx({ RestartPolicy }));
  await end(world, TaskState[state]);
  expect([serviceOutcome(world.store.view, world.get('web')), codes(world)]).toEqual([outcome, expected]);
});

const members = {
  ContainerSpec: { Image: 'etcd', Mounts: [{ Type: 'volume', Source: 'data{{.Task.Slot}}', Target: '/d' }] },
};

test('members with a volume each that share a host get advice once another host is free', async () => {
  const world = await worldOf(2);
  await world.service('web', 3, members);
  expect(codes(world)).toEqual([]);
  await world.node('n3');
  // A move is offered only if it would be accepted.
  await world.store.transact((tx) => {
    for (const node of [...tx.list('node')]) {
      const volumes = (node.claims ?? []).map(({ volume, stamp }) => ({ name: volume, usedBy: '', usedAt: 1, stamp }));
      tx.update('node', { ...node, volumes, description: { ...node.description, movesVolumes: true } });
    }
  });
  expect(problems(world)).toMatchObject([
    { code: 'shared-host', level: 'advice', text: expect.stringMatching(/volume move data\d n3$/) },
  ]);
  await world.node('n3', { state: 'down' });
  expect(codes(world)).toEqual([]);
});

test('a plan is sure of a node only for a constraint or a volume', async () => {
  const world = await worldOf(2);
  await world.service('web', 1, members);
  const service = world.get('web');
  const mayDiffer = (TaskTemplate) =>
    forecast(world.store.view, { service, spec: { ...service.spec, TaskTemplate }, now: 0 }).Created[0].MayDiffer;
  const pinned = nginx({ Placement: { Constraints: ['node.id==n2'] } });
  expect([nginx(), pinned, { ...members, ForceUpdate: 1 }].map(mayDiffer)).toEqual([true, undefined, undefined]);
});

test('what all nodes report of a service is told once, and a failing route only while a task runs', async () => {
  const world = await worldOf(2);
  await world.service('web', 1);
  const networkProblems = [
    { serviceId: 'web', message: 'port 80 is taken' },
    { serviceId: 'web', kind: 'answers', message: 'a.test fails' },
  ];
  for (const id of ['n1', 'n2'])
    await world.store.transact((tx) => tx.update('node', { ...tx.get('node', id), networkProblems }));
  expect(problems(world).map(({ text }) => text)).toEqual(['nodes n1 and n2: port 80 is taken', 'a.test fails']);
  await end(world, TaskState.failed);
  expect(codes(world)).toEqual(['critical restarting', 'warning node-fault']);
});
