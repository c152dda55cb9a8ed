import { expect, test } from 'vitest';
import { silentLog } from '../../../lib/log.ts';
import { seededRandom } from '../../../lib/random.ts';
import { VirtualClock } from '../../../lib/testing/virtual-clock.ts';
import { MemoryExecutor } from '../../executor/memory.ts';
import { assignedTask } from '../../testing/tasks.ts';
import { DependencyStore } from '../assignments.ts';
import { TaskLeases } from './task-leases.ts';

/** An exclusive task that is told to start. The leader grants every lease, and the watchdog can fail. */
async function startExclusive(isBroken: boolean) {
  const clock = new VirtualClock();
  const executor = new MemoryExecutor({ clock, random: seededRandom(1) });
  const watchdog = {
    isBroken,
    get: () => undefined,
    async set() {
      if (watchdog.isBroken) throw new Error('no space left on device');
    },
  };
  const send = ({ askedAt, held, wanted }) => (leases.granted({ askedAt, taskIds: [...held, ...wanted] }), true);
  const leases = new TaskLeases({ watchdog, session: () => ({ open: true, send }), clock, log: silentLog });
  const task = assignedTask('db', { serviceLabels: { 'tscluster.exclusive': 'true' } });
  const controller = leases.guard(task, executor.controller(task, new DependencyStore()), false);
  const { signal } = new AbortController();
  await clock.settle(controller.prepare(signal));
  const ended = controller.start(signal).then(() => controller.wait(signal));
  return { clock, executor, watchdog, failure: ended.catch(({ message }) => message) };
}

test('an exclusive task does not start until its watchdog works', async () => {
  const { clock, executor, watchdog } = await startExclusive(true);
  await clock.advance(60_000);
  expect(executor.starts('db')).toBe(0);
  watchdog.isBroken = false;
  await clock.advance(5_000);
  expect(executor.running()).toEqual(['db']);
});

test('a lease expires if the watchdog does not take its renewals', async () => {
  const { clock, executor, watchdog, failure } = await startExclusive(false);
  await clock.advance(60_000);
  expect(executor.running()).toEqual(['db']);
  watchdog.isBroken = true;
  expect(await clock.settle(failure, 30_000)).toMatch(/^lease expired/);
});
