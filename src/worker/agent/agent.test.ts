import { expect, test } from 'vitest';
import { silentLog } from '../../lib/log.ts';
import { seededRandom } from '../../lib/random.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { TaskState } from '../../model/task-state.ts';
import { MemoryExecutor } from '../executor/memory.ts';
import { assignedTask } from '../testing/tasks.ts';
import { createAgent } from './agent.ts';
import type { StoredTask } from './tasks/task-db.ts';

test('an agent that stops while a container does neither waits for it nor complains when it has stopped', async () => {
  const clock = new VirtualClock();
  const random = seededRandom(1);
  const executor = new MemoryExecutor({ clock, random, stopMs: [5_000, 5_000] });
  const task = assignedTask('t');
  const controller = executor.controller(task, { secret: () => undefined, config: () => undefined });
  const never = new AbortController().signal;
  const started = controller.prepare(never).then(() => controller.start(never));
  await clock.advance(100);
  await started;
  const status = { ...task.status, state: TaskState.running };
  const entry: StoredTask = { task: { ...task, desired: TaskState.shutdown }, status, bootId: 'boot-1' };
  let isClosed = false;
  const errors: string[] = [];
  const agent = createAgent({
    nodeId: 'n',
    addr: 'n',
    managers: [],
    clock,
    random,
    executor,
    membership: 'alone',
    dialer: { dial: () => expect.fail('it is alone') },
    db: {
      load: async () => [entry],
      write: () => (isClosed ? Promise.reject(new Error('closed')) : Promise.resolve()),
      close: async () => void (isClosed = true),
    },
    log: { ...silentLog, error: (message) => errors.push(message) },
    onRole: () => {},
    onManagers: () => {},
    onRemoved: async () => {},
  });
  await agent.start();
  await clock.advance(1_000);
  const stopping = agent.stop();
  await clock.advance(1);
  await stopping;
  expect([isClosed, executor.isRunning('t')]).toEqual([true, true]);
  await clock.advance(10_000);
  expect([executor.isRunning('t'), errors]).toEqual([false, []]);
});
