import { expect, test, vi } from 'vitest';
import { sleep } from '../../lib/clock.ts';
import { ClusterError } from '../../lib/errors.ts';
import { silentLog } from '../../lib/log.ts';
import { seededRandom } from '../../lib/random.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { TaskState } from '../../model/task-state.ts';
import { MemoryExecutor } from '../executor/memory.ts';
import { assignedTask } from '../testing/tasks.ts';
import { Halt } from './halt.ts';
import { NodeTasks } from './tasks/node-tasks.ts';
import { MemoryTaskDisk } from './tasks/task-db.ts';

const nothing = { tasks: [], secrets: [], configs: [], removedTasks: [], removedSecrets: [], removedConfigs: [] };

/** A node whose one container needs 110 s to stop, and has two minutes. */
async function node(more = {}) {
  const [clock, random, disk] = [new VirtualClock(), seededRandom(1), new MemoryTaskDisk()];
  const executor = new MemoryExecutor({ clock, random, stopMs: [110_000, 110_000] });
  const task = { ...assignedTask('db', { spec: { ContainerSpec: { Image: 'db', StopGracePeriod: 120e9 } } }), ...more };
  await disk.open().write([{ kind: 'put', entry: { task, status: task.status, bootId: '' } }]);
  const reporter = { has: () => false, put: vi.fn(), forget: () => {} };
  const fresh = () => new NodeTasks({ executor, clock, random, log: silentLog, db: disk.open(), reporter });
  const resumed = async (halts = false) => {
    const tasks = fresh();
    await tasks.resume({ halts });
    return tasks;
  };
  const tasks = await resumed();
  await clock.until(() => executor.isRunning('db'));
  return { clock, executor, task, tasks, fresh, resumed, reporter };
}

/** Halts the tasks of a node that has no session. */
function haltAlone(tasks: NodeTasks, clock: VirtualClock, spentMs = 0): Promise<void> {
  const [session, reporter] = [{ open: false, describe: async () => {} }, { delivered: async () => {} }];
  return new Halt({ tasks, session, reporter, clock, log: silentLog }).run(spentMs);
}

test('under a leader that never answers, a container still gets its whole grace period', async () => {
  const { clock, executor, tasks, resumed } = await node();
  const session = { open: true, describe: async () => {} };
  const reporter = { delivered: () => new Promise<void>(() => {}) };
  const halted = new Halt({ tasks, session, reporter, clock, log: silentLog }).run();
  await clock.advance(110_000);
  expect(executor.running()).toEqual(['db']);
  await clock.settle(halted);
  expect(executor.running()).toEqual([]);
  expect(tasks.list()).toMatchObject([{ status: { state: TaskState.running, halted: true } }]);
  await resumed();
  await clock.until(() => executor.isRunning('db'));
});

test('a halt warns balancers first, and lasts until they have had their time', async () => {
  const { clock, executor, tasks } = await node();
  const seen: (readonly string[])[] = [];
  const announceShutdown = async () => {
    seen.push(executor.running());
    await sleep(clock, 120_000);
    seen.push(executor.running());
  };
  const [session, reporter] = [{ open: false, describe: async () => {} }, { delivered: async () => {} }];
  await clock.settle(
    new Halt({ tasks, session, reporter, proxy: { announceShutdown }, clock, log: silentLog }).run(),
    200_000,
  );
  expect(seen).toEqual([['db'], []]);
});

test('a halt that comes while the agent still reads its tasks stops them', async () => {
  const { clock, executor, tasks, fresh } = await node();
  await tasks.detach();
  await tasks.close();
  const bootId = await executor.bootId();
  vi.spyOn(executor, 'bootId').mockImplementation(() => sleep(clock, 1_000).then(() => bootId));
  const next = fresh();
  await clock.settle(Promise.all([next.resume(), haltAlone(next, clock)]), 200_000);
  expect(executor.running()).toEqual([]);
});

test('a halt without a daemon starts no task that a boot has ended', async () => {
  const { clock, executor, tasks, resumed } = await node();
  await tasks.detach();
  await tasks.close();
  executor.reboot();
  await clock.settle(haltAlone(await resumed(true), clock));
  await clock.advance(60_000);
  expect(executor.starts('db')).toBe(1);
});

test('a task that was taken from the node does not start again when the power fails while it stops', async () => {
  const { clock, executor, tasks, resumed } = await node();
  tasks.apply({ ...nothing, kind: 'full' });
  await clock.advance(1_000);
  await tasks.detach();
  await tasks.close();
  executor.reboot();
  await resumed();
  await clock.advance(60_000);
  expect(executor.starts('db')).toBe(1);
});

test.each([
  ['without a claim starts at once', [], undefined, [2, 2, 2]],
  ['with a claim starts after ten seconds if no manager answers', [{ volume: 'data' }], undefined, [1, 1, 2]],
  ['with a claim starts once a manager confirms it', [{ volume: 'data' }], 'kept', [1, 2, 2]],
  ['with a claim never starts if a manager says that it was replaced', [{ volume: 'data' }], 'gone', [1, 1, 1]],
])('after a power cut, a task %s', async (_, claims, news, [after3, after9, after12]) => {
  const { clock, executor, task, tasks, resumed } = await node({ claims });
  await tasks.detach();
  await tasks.close();
  executor.reboot();
  const booted = await resumed();
  await clock.advance(3_000);
  expect(executor.starts('db')).toBe(after3);
  if (news !== undefined) booted.apply({ ...nothing, kind: 'full', tasks: news === 'kept' ? [task] : [] });
  await clock.advance(6_000);
  expect(executor.starts('db')).toBe(after9);
  await clock.advance(3_000);
  expect(executor.starts('db')).toBe(after12);
});

test.each([
  ['a power cut, a task is reported as halted until it is healthy', true],
  ['a restart of the daemon alone, it is not', undefined],
])('after %s', async (_, halted) => {
  const { clock, executor, tasks, resumed, reporter } = await node();
  await clock.advance(1_000);
  await tasks.detach();
  await tasks.close();
  if (halted) executor.reboot();
  const controllerOf = executor.controller.bind(executor);
  vi.spyOn(executor, 'controller').mockImplementation((...args) => {
    const controller = controllerOf(...args);
    return { ...controller, start: (signal) => controller.start(signal).then(() => sleep(clock, 60_000)) };
  });
  const reported = () => reporter.put.mock.lastCall[1];
  await resumed();
  await clock.advance(30_000);
  expect([executor.running(), reported().halted]).toEqual([['db'], halted]);
  await clock.advance(60_000);
  expect([reported().state, reported().halted]).toEqual([TaskState.running, undefined]);
});

test('a node without its records reports that a task runs, which the managers know as halted', async () => {
  const spec = { ContainerSpec: { Image: 'db', Mounts: [{ Type: 'volume', Source: 'data', Target: '/data' }] } };
  const { clock, executor, task, tasks, fresh, reporter } = await node({ spec });
  await tasks.detach();
  await tasks.close();
  reporter.put.mockClear();
  const status = { ...task.status, state: TaskState.running, halted: true };
  fresh().apply({ ...nothing, kind: 'full', tasks: [{ ...task, status }] });
  await clock.advance(1_000);
  const [, { state, halted }] = reporter.put.mock.lastCall;
  expect([state, halted, executor.starts('db')]).toEqual([TaskState.running, undefined, 1]);
});

test('a task with a volume starts only when the containers that the node has no record of are gone', async () => {
  const { clock, executor, tasks, fresh } = await node();
  await tasks.detach();
  await tasks.close();
  const discard = executor.discard.bind(executor);
  vi.spyOn(executor, 'discard').mockImplementation((id) => sleep(clock, 30_000).then(() => discard(id)));
  fresh().apply({ ...nothing, kind: 'full', tasks: [{ ...assignedTask('next'), claims: [{ volume: 'data' }] }] });
  await clock.advance(20_000);
  expect(executor.running()).toEqual(['db']);
  await clock.advance(200_000);
  expect(executor.running()).toEqual(['next']);
});

test('a runtime that does not answer ends the halt with the names of the tasks', async () => {
  const { clock, executor, tasks, resumed } = await node();
  await tasks.detach();
  const controllerOf = executor.controller.bind(executor);
  const halt = () => Promise.reject(new ClusterError('unavailable', 'no containerd'));
  vi.spyOn(executor, 'controller').mockImplementation((...args) => ({ ...controllerOf(...args), halt }));
  await expect(clock.settle(haltAlone(await resumed(true), clock), 200_000)).rejects.toThrow(
    /did not stop in time.*: db$/,
  );
});

/** A node with a site, its database, and a worker that never ends its job. All but the worker stop at once. */
async function openShop(workerGraceMs: number) {
  const [clock, random, disk] = [new VirtualClock(), seededRandom(1), new MemoryTaskDisk()];
  const program = ({ id }, process) => id === 'worker' && process.trap(() => {});
  const executor = new MemoryExecutor({ clock, random, program });
  const make = (id: string, graceMs: number, more = {}) =>
    assignedTask(id, {
      serviceName: id,
      spec: { ContainerSpec: { Image: id, StopGracePeriod: graceMs * 1e6 } },
      ...more,
    });
  const assigned = [
    make('db', 120_000),
    make('site', 10_000, { upstream: ['db'], endpoint: { Ports: [{ TargetPort: 80 }] } }),
    make('worker', workerGraceMs, { upstream: ['db'] }),
  ];
  const reporter = { has: () => false, put: () => {}, forget: () => {} };
  const resumed = async (halts: boolean) => {
    const tasks = new NodeTasks({ executor, clock, random, log: silentLog, db: disk.open(), reporter });
    await tasks.resume({ halts });
    return tasks;
  };
  const tasks = await resumed(false);
  tasks.apply({ ...nothing, kind: 'full', tasks: assigned });
  await clock.advance(5_000);
  return { clock, executor, assigned, tasks, resumed, signals: () => assigned.map(({ id }) => executor.signals(id)) };
}

test('behind a worker that takes all 30 minutes, the others still get their grace periods, in order', async () => {
  const { clock, executor, tasks } = await openShop(30 * 60_000);
  const halted = haltAlone(tasks, clock);
  await clock.advance(27 * 60_000);
  expect(executor.running()).toEqual(['db', 'site', 'worker']);
  await clock.advance(10_000);
  expect(executor.running()).toEqual(['db', 'worker']);
  await clock.advance(10_000);
  expect(executor.running()).toEqual(['worker']);
  await clock.settle(halted, 200_000);
  expect(executor.running()).toEqual([]);
});

test("after the daemon's death, the halt goes on in order and in time, and signals nobody twice", async () => {
  const { clock, executor, tasks, resumed, signals } = await openShop(30 * 60_000);
  vi.spyOn(tasks, 'haltTask').mockImplementation((id) =>
    id === 'worker' ? NodeTasks.prototype.haltTask.call(tasks, id) : new Promise(() => {}),
  );
  void haltAlone(tasks, clock);
  await clock.advance(20 * 60_000);
  await tasks.detach();
  await tasks.close();
  const next = await resumed(true);
  const halted = haltAlone(next, clock, 20 * 60_000);
  await clock.advance(7 * 60_000);
  expect(signals()).toEqual([0, 0, 1]);
  await clock.advance(10_000);
  expect(executor.running()).toEqual(['db', 'worker']);
  await clock.advance(10_000);
  expect(executor.running()).toEqual(['worker']);
  await clock.settle(halted, 200_000);
  expect(signals()).toEqual([1, 1, 1]);
  await next.close();
  await resumed(false);
  await clock.until(() => executor.running().length === 3);
});

test('the managers can still stop a task that waits for its turn, and a new task does not start', async () => {
  const { clock, executor, assigned, tasks } = await openShop(60_000);
  const halted = haltAlone(tasks, clock);
  await clock.advance(1_000);
  const changed = [{ ...assigned[1], desired: TaskState.shutdown }, assignedTask('new')];
  tasks.apply({ ...nothing, kind: 'incremental', tasks: changed });
  await clock.advance(1_000);
  expect(executor.running()).toEqual(['db', 'worker']);
  expect(tasks.list().at(-1).status.halted).toBe(true);
  await clock.settle(halted, 200_000);
});

test('a leader that no longer knows the dependencies of a task erases none', async () => {
  const { clock, assigned, tasks: first, resumed, signals } = await openShop(60_000);
  first.apply({ ...nothing, kind: 'full', tasks: assigned.map(({ upstream: _, ...task }) => task) });
  await clock.advance(1_000);
  await first.detach();
  await first.close();
  const tasks = await resumed(false);
  const halted = haltAlone(tasks, clock);
  await clock.advance(50_000);
  expect(signals()).toEqual([0, 0, 1]);
  await clock.settle(halted, 30_000);
  expect(signals()).toEqual([1, 1, 1]);
});
