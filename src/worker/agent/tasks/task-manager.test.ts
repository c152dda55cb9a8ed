import { expect, test } from 'vitest';
import { sleep } from '../../../lib/clock.ts';
import { ClusterError } from '../../../lib/errors.ts';
import { seededRandom } from '../../../lib/random.ts';
import { Semaphore } from '../../../lib/semaphore.ts';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { TaskState } from '../../../model/task-state.ts';
import { isServing } from '../../../tasks/serving.ts';
import { assignedTask } from '../../testing/tasks.ts';
import { TaskManager } from './task-manager.ts';

test('a task has not failed as long as what is left of it cannot be stopped', async () => {
  const clock = new VirtualClock();
  const task = assignedTask('t');
  const states: number[] = [];
  let isBroken = true;
  const fail = () => Promise.reject(new ClusterError('internal', 'containerd is broken'));
  const manager = new TaskManager({
    task,
    status: { ...task.status, state: TaskState.ready },
    lost: false,
    isResumed: false,
    clock,
    random: seededRandom(1),
    controller: {
      prepare: () => Promise.resolve(),
      start: fail,
      wait: fail,
      shutdown: () => (isBroken ? fail() : Promise.resolve()),
      halt: () => Promise.resolve(undefined),
      remove: () => Promise.resolve(),
      status: () => Promise.resolve(undefined),
      ports: () => [],
    },
    lastOutput: () => Promise.resolve(undefined),
    preparing: new Semaphore(1),
    dependencies: () => Promise.resolve(),
    observed: (_, { state }) => states.push(state),
    removed: () => {},
  });
  manager.start();
  await clock.advance(600_000);
  expect(new Set(states)).toEqual(new Set([TaskState.starting]));
  isBroken = false;
  await clock.advance(60_000);
  expect(states.at(-1)).toBe(TaskState.failed);
  await manager.stop();
});

test.each([
  { cleanUpMs: 100, early: [] },
  { cleanUpMs: 7_000, early: [[TaskState.running, false, 10]] },
])('an exit is reported ahead of its clean-up only if that is slow: $cleanUpMs ms', async ({ cleanUpMs, early }) => {
  const clock = new VirtualClock();
  const task = assignedTask('t');
  const done = async () => undefined;
  const wait = async (_: AbortSignal, onExit: (at: number) => void) => {
    await sleep(clock, 10);
    const at = clock.now();
    onExit(at);
    await sleep(clock, cleanUpMs);
    return { exitCode: 1, at };
  };
  const reports: unknown[] = [];
  new TaskManager({
    task,
    status: { ...task.status, state: TaskState.starting },
    clock,
    random: seededRandom(1),
    controller: { start: done, wait, status: done, ports: () => [] },
    lastOutput: done,
    observed: (_, status) => reports.push([status.state, isServing({ status }), status.ranMs]),
  }).start();
  await clock.advance(60_000);
  expect(reports).toEqual([[TaskState.running, true, undefined], ...early, [TaskState.failed, false, 10]]);
});

test('a task that waits for its storage lets other tasks prepare', async () => {
  const clock = new VirtualClock();
  const task = assignedTask('t');
  const [preparing, storage] = [new Semaphore(1), Promise.withResolvers<void>()];
  const states: number[] = [];
  const done = async () => undefined;
  const manager = new TaskManager({
    task,
    status: task.status,
    lost: false,
    isResumed: false,
    clock,
    random: seededRandom(1),
    preparing,
    controller: {
      prepare(_, onStalled) {
        onStalled?.();
        return storage.promise;
      },
      start: done,
      wait: async () => ({ exitCode: 0, at: 0 }),
      shutdown: done,
      remove: done,
      status: done,
      halt: done,
      ports: () => [],
    },
    lastOutput: done,
    dependencies: done,
    removed: () => {},
    observed: (_, { state }) => states.push(state),
  });
  manager.start();
  await clock.advance(1_000);
  expect(await preparing.run(async () => states.at(-1))).toBe(TaskState.preparing);
  storage.reject(new ClusterError('failed_precondition', 'no such export'));
  await clock.advance(1_000);
  expect(states.at(-1)).toBe(TaskState.rejected);
  await manager.stop();
});

test.each([
  { isResumed: true, mayHaveRun: true },
  { isResumed: false, mayHaveRun: undefined },
])('a rejection says whether an earlier agent may have started the task: %j', async ({ isResumed, mayHaveRun }) => {
  const clock = new VirtualClock();
  const task = assignedTask('t');
  const done = async () => undefined;
  const prepare = () => Promise.reject(new ClusterError('not_found', 'No such image'));
  const manager = new TaskManager({
    task,
    status: task.status,
    lost: false,
    isResumed,
    clock,
    random: seededRandom(1),
    preparing: new Semaphore(1),
    controller: { prepare, shutdown: done, remove: done, status: done, ports: () => [] },
    lastOutput: done,
    dependencies: done,
    removed: () => {},
    observed: () => {},
  });
  manager.start();
  await clock.advance(600_000);
  expect([manager.status.state, manager.status.mayHaveRun]).toEqual([TaskState.rejected, mayHaveRun]);
});

test.each([
  { isChecked: true, reported: { containerId: 't', pid: 7, exitCode: 0, isChecked: true } },
  { isChecked: undefined, reported: undefined },
])('a starting task reports a health check, and no address: $isChecked', async ({ isChecked, reported }) => {
  const clock = new VirtualClock();
  const task = assignedTask('t');
  const container = { containerId: 't', pid: 7, exitCode: 0, gateway: '10.248.0.2', isChecked };
  const manager = new TaskManager({
    task,
    status: { ...task.status, state: TaskState.ready },
    clock,
    random: seededRandom(1),
    controller: { start: (signal) => sleep(clock, 60_000, signal), status: async () => container },
    observed: () => {},
  });
  manager.start();
  await clock.advance(1_000);
  expect([manager.status.state, manager.status.container]).toEqual([TaskState.starting, reported]);
  await manager.stop();
});
