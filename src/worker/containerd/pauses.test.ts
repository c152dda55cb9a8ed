import { expect, test } from 'vitest';
import { abortable } from '../../lib/abortable.ts';
import { silentLog } from '../../lib/log.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { Status } from './gen/containerd/task.ts';
import { Pauses } from './pauses.ts';

function rig(status: Status = Status.RUNNING) {
  const [clock, { signal }] = [new VirtualClock(), new AbortController()];
  const task = { status, isStuck: false };
  const runtime = { process: async () => task };
  const freeze = (_id: string, isFrozen: boolean) => {
    if (task.status !== Status.CREATED) task.status = isFrozen ? Status.PAUSED : Status.RUNNING;
    task.isStuck &&= isFrozen;
    return isFrozen && !task.isStuck;
  };
  const guards = [];
  const startGuard = () => {
    const { promise: ended, resolve, reject: kill } = Promise.withResolvers<void>();
    const guard = {
      ready: Promise.resolve(),
      ended,
      kill,
      isOver: false,
      end: () => ((guard.isOver = true), resolve()),
    };
    guards.push(guard);
    return guard;
  };
  const pauses = new Pauses({ runtime, states: { list: async () => [] }, clock, log: silentLog, freeze, startGuard });
  /** Returns what ends the export. */
  const hold = async () => {
    const [begun, over] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    const done = pauses.during(['t'], new AbortController(), () => (begun.resolve(), over.promise));
    await Promise.race([begun.promise, done]);
    return () => (over.resolve(), clock.settle(done));
  };
  return { task, pauses, hold, signal, clock, guards };
}

test('a task with two exported volumes goes on after the last export', async () => {
  const { task, hold, guards } = rig();
  const [first, second] = [await hold(), await hold()];
  await first();
  expect(task.status).toBe(Status.PAUSED);
  expect(guards).toMatchObject([{ isOver: false }]);
  await second();
  expect(task.status).toBe(Status.RUNNING);
  expect(guards).toMatchObject([{ isOver: true }]);
});

test('an export fails when its guard dies, and the next one gets a new guard', async () => {
  const { task, pauses, hold, guards } = rig();
  const failure = new AbortController();
  const copy = () => (guards[0].kill(new Error('killed')), abortable(new Promise<void>(() => {}), failure.signal));
  await expect(pauses.during(['t'], failure, copy)).rejects.toThrow('guards the pause has ended (killed)');
  expect(task.status).toBe(Status.RUNNING);
  await hold();
  expect([task.status, guards.length]).toEqual([Status.PAUSED, 2]);
});

test('a freeze that is stuck begins anew, unless another export relies on it', async () => {
  const { task, hold, clock } = rig();
  task.isStuck = true;
  await clock.settle(hold());
  task.isStuck = true;
  await expect(clock.settle(hold())).rejects.toThrow('cannot be paused');
  expect(task).toEqual({ status: Status.PAUSED, isStuck: true });
});

test('a prepared task starts only after the export', async () => {
  const { task, pauses, hold, signal, clock } = rig(Status.CREATED);
  const end = await hold();
  const started = pauses.start('t', signal, async () => void (task.status = Status.RUNNING));
  await clock.advance(1_000);
  expect(task.status).toBe(Status.CREATED);
  await Promise.all([end(), started]);
  expect(task.status).toBe(Status.RUNNING);
});

test('a task in its grace period is not paused', async () => {
  const { task, pauses, hold } = rig();
  await pauses.beforeStop('t');
  await expect(hold()).rejects.toThrow('is stopping');
  expect(task.status).toBe(Status.RUNNING);
});

test('a probe that began before a pause does not count, and the next one does', async () => {
  const { pauses, hold } = rig();
  const probe = pauses.probe('t', async () => (await (await hold())(), 1));
  await expect(probe).rejects.toMatchObject({ kind: 'unavailable' });
  expect(await pauses.probe('t', async () => 1)).toBe(1);
});
