import { expect, test, vi } from 'vitest';
import { ClusterError } from '../../../lib/errors.ts';
import { silentLog } from '../../../lib/log.ts';
import { seededRandom } from '../../../lib/random.ts';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { TaskState } from '../../../model/task-state.ts';
import { MemoryExecutor } from '../../executor/memory.ts';
import { assignedTask } from '../../testing/tasks.ts';
import { NodeTasks } from './node-tasks.ts';
import type { TaskDbChange } from './task-db.ts';

/** Two tasks that have just started. */
async function started() {
  const clock = new VirtualClock();
  const random = seededRandom(1);
  const executor = new MemoryExecutor({ clock, random });
  const stored = ['a', 'b'].map((id) => assignedTask(id)).map((task) => ({ task, status: task.status, bootId: '' }));
  const writes: (readonly TaskDbChange[])[] = [];
  const resumed = async () => {
    const next = new NodeTasks({
      executor,
      clock,
      random,
      log: silentLog,
      db: { load: async () => stored, write: async (changes) => void writes.push(changes), close: async () => {} },
      reporter: { has: () => false, put: () => {}, forget: () => {} },
    });
    await next.resume();
    return next;
  };
  const tasks = await resumed();
  await clock.advance(200);
  expect(tasks.list().map(({ status }) => status.state)).toEqual([TaskState.running, TaskState.running]);
  const running = () =>
    writes.map((changes) => changes.filter((one) => one.kind === 'status' && one.status.state === TaskState.running));
  return { clock, executor, tasks, resumed, runningPerWrite: () => running().map(({ length }) => length) };
}

test('the statuses of tasks that start together share one write', async () => {
  const { clock, runningPerWrite } = await started();
  await clock.advance(500);
  expect(runningPerWrite()).toEqual([2]);
});

test('an agent that stops writes the statuses that wait', async () => {
  const { tasks, runningPerWrite } = await started();
  await tasks.detach();
  await tasks.close();
  expect(runningPerWrite()).toEqual([2]);
});

test('a runtime that refuses for long rejects a new task, but not one that started just before a crash', async () => {
  const { clock, executor, tasks, resumed } = await started();
  await tasks.detach();
  let isDown = true;
  const outage = () => Promise.reject(new ClusterError('unavailable', 'containerd is down'));
  const controllerOf = executor.controller.bind(executor);
  vi.spyOn(executor, 'controller').mockImplementation((task, dependencies) => {
    const controller = controllerOf(task, dependencies);
    return {
      ...controller,
      prepare: (signal) => (isDown ? outage() : controller.prepare(signal)),
      shutdown: () => (isDown ? outage() : controller.shutdown()),
    };
  });
  const next = await resumed();
  const rest = { removedTasks: [], secrets: [], removedSecrets: [], configs: [], removedConfigs: [] };
  next.apply({ kind: 'incremental', appliesTo: 1, resultsIn: 2, tasks: [assignedTask('new')], ...rest });
  await clock.advance(600_000);
  isDown = false;
  await clock.advance(120_000);
  const { running, rejected } = TaskState;
  expect(next.list().map(({ status }) => status.state)).toEqual([running, running, rejected]);
});

test('a task that is assigned again while its container is being removed runs again', async () => {
  const { clock, executor, tasks } = await started();
  const rest = { removedTasks: [], secrets: [], removedSecrets: [], configs: [], removedConfigs: [] };
  tasks.apply({ kind: 'full', appliesTo: 0, resultsIn: 1, tasks: [], ...rest });
  tasks.apply({ kind: 'incremental', appliesTo: 1, resultsIn: 2, tasks: [assignedTask('a')], ...rest });
  await clock.advance(1_000);
  expect([executor.running(), executor.starts('a')]).toEqual([['a'], 2]);
});
