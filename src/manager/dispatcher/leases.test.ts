import { expect, test } from 'vitest';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { leaseWaitMs } from '../../model/lease.ts';
import type { ManagerMessage } from '../../model/messages/assignment.ts';
import type { Task } from '../../model/objects.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ClusterView } from '../../model/view.ts';
import { pendingTask } from '../../scheduler/testing/objects.ts';
import { Leases } from './leases.ts';

/** A task of one slot, on a node with its name. */
function task(id: string, more: Partial<Task> = {}): Task {
  const pending = pendingTask(id, 'db');
  const status = { ...pending.status, state: TaskState.starting };
  return { ...pending, nodeId: id, serviceLabels: { 'tscluster.exclusive': 'true' }, status, ...more };
}

const waitMs = leaseWaitMs(task('a').spec);

/** A leader that was just elected. `ask` gives what it grants, or undefined without an answer. */
function leader(tasks: Task[], confirmLead = async () => {}) {
  const clock = new VirtualClock();
  const view = { list: () => tasks, get: (_: string, id: string) => tasks.find((one) => one.id === id) };
  const store = { view: view as unknown as ClusterView, subscribe: () => () => {} };
  const leases = new Leases({ store, clock, confirmLead });
  leases.start();
  const ask = async (nodeId: string, kind: 'held' | 'wanted', taskId = nodeId) => {
    let granted: readonly string[] | undefined;
    const send = (message: ManagerMessage) => ((granted = message.kind === 'leased' ? message.taskIds : []), true);
    await leases.answer({ nodeId, send }, { askedAt: 0, held: [], wanted: [], [kind]: [taskId] });
    return granted;
  };
  return { clock, leases, ask };
}

test('a new leader renews a valid lease at once, and that keeps the other task waiting', async () => {
  const { clock, ask } = leader([task('a'), task('b')]);
  expect(await ask('b', 'wanted')).toEqual([]);
  await clock.advance(1_000);
  expect(await ask('a', 'held')).toEqual(['a']);
  await clock.advance(waitMs - 1);
  expect(await ask('b', 'wanted')).toEqual([]);
  await clock.advance(1);
  expect(await ask('b', 'wanted')).toEqual(['b']);
  expect(await ask('a', 'held')).toEqual([]);
});

test('a new leader waits for the lease that an earlier one may have granted, with its grace period', async () => {
  const spec = { ContainerSpec: { Image: 'x', StopGracePeriod: 70e9 } };
  const { clock, ask } = leader([task('a', { spec }), task('b')]);
  await clock.advance(waitMs + 60_000 - 1);
  expect(await ask('b', 'wanted')).toEqual([]);
  await clock.advance(1);
  expect(await ask('b', 'wanted')).toEqual(['b']);
});

test('a leader that no quorum confirms, or that has resigned meanwhile, does not answer', async () => {
  expect(await leader([task('a')], () => Promise.reject(new Error('no quorum'))).ask('a', 'held')).toBeUndefined();
  const { leases, ask } = leader([task('a')]);
  const answer = ask('a', 'held');
  await leases.stop();
  expect(await answer).toBeUndefined();
});

test('a task that has to stop keeps its lease but gets no new one, and no node gets that of another', async () => {
  const { ask } = leader([task('a', { desired: TaskState.shutdown })]);
  expect([await ask('a', 'wanted'), await ask('b', 'held', 'a'), await ask('a', 'held')]).toEqual([[], [], ['a']]);
});
