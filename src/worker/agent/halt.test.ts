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
  await clock.settle(Promise.all([next.resume(), next.halt()]), 200_000);
  expect(executor.running()).toEqual([]);
});

test('a halt without a daemon starts no task that a boot has ended', async () => {
  const { clock, executor, tasks, resumed } = await node();
  await tasks.detach();
  await tasks.close();
  executor.reboot();
  await clock.settle((await resumed(true)).halt());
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
  await expect(clock.settle((await resumed(true)).halt(), 200_000)).rejects.toThrow(/did not stop in time.*: db$/);
});
