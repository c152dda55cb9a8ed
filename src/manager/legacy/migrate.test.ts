import { expect, test } from 'vitest';
import { defaultClusterSpec } from '../../model/defaults.ts';
import { TaskState } from '../../model/task-state.ts';
import { taskDraft } from '../dispatcher/testing/cluster.ts';
import { createStore } from '../store/store.ts';
import { migrateStore, migrationCount } from './migrate.ts';

const container = { id: 'c', pid: 0, exitCode: 137 };
const killed = (id: string, err = 'task: non-zero exit (137): out of memory') => ({
  ...taskDraft(id, 'n1'),
  status: { state: TaskState.failed, timestamp: 0, message: '', err, container },
});

async function openStore(cluster = {}) {
  const store = createStore({ proposer: null, now: () => 0 });
  await store.transact((tx) => {
    tx.create('cluster', { id: 'c', spec: defaultClusterSpec, removedNodes: {}, nextRaftId: 2, ...cluster });
    tx.create('task', killed('t1'));
  });
  return { store, reasonOf: (id: string) => store.view.get('task', id)?.status.container?.exitReason };
}

test('a task gets the reason for its end that only its error had', async () => {
  const { store, reasonOf } = await openStore();
  await store.transact((tx) => {
    tx.create('task', killed('t2', 'task: non-zero exit (137): unhealthy container'));
    tx.create('task', killed('t3', 'task: non-zero exit (137)'));
  });
  await migrateStore(store);
  expect(['t1', 't2', 't3'].map(reasonOf)).toEqual(['out of memory', 'unhealthy container', undefined]);
});

test('the next leader converts nothing, and writes nothing', async () => {
  const { store, reasonOf } = await openStore();
  await migrateStore(store);
  await store.transact((tx) => tx.create('task', killed('t2')));
  const { version } = store.view;
  await migrateStore(store);
  expect([reasonOf('t2'), store.view.version]).toEqual([undefined, version]);
});

test('a restored state is converted again', async () => {
  const { store, reasonOf } = await openStore();
  const backup = store.snapshot();
  await migrateStore(store);
  await store.restore(backup);
  expect(reasonOf('t1')).toBeUndefined();
  await migrateStore(store);
  expect(reasonOf('t1')).toBe('out of memory');
});

test('a leader that was put back lowers the number, so that the later release converts what it writes', async () => {
  const { store, reasonOf } = await openStore({ convertedUpTo: migrationCount + 1 });
  await migrateStore(store);
  expect([store.view.cluster()?.convertedUpTo, reasonOf('t1')]).toEqual([migrationCount, undefined]);
});
