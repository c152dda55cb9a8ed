import { expect, test } from 'vitest';
import { Pace } from '../../lib/pace.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { defaultClusterSpec } from '../../model/defaults.ts';
import { quarantineMs } from '../../model/networks/network.ts';
import { listResting } from '../../model/networks/resting.ts';
import type { Task } from '../../model/objects.ts';
import { TaskState } from '../../model/task-state.ts';
import { settleStamps } from './future-timestamps.ts';
import type { Draft } from './port.ts';
import { createStore } from './store.ts';

const hourMs = 3600_000;
const delayMs = 5_000;

function task(id: string, more: Partial<Draft<'task'>>): Draft<'task'> {
  return {
    id,
    serviceId: 's',
    slot: Number(id.slice(1)),
    nodeId: '',
    spec: { ContainerSpec: { Image: 'i' } },
    specVersion: 1,
    serviceName: 's',
    serviceLabels: {},
    endpoint: {},
    desired: TaskState.ready,
    status: { state: TaskState.ready, timestamp: 0, message: '', err: '' },
    restarts: [],
    ...more,
  };
}

test('what a clock that was ahead has stamped counts from now on, and what is right stays as it is', async () => {
  const clock = new VirtualClock();
  const store = createStore({ proposer: null, now: () => clock.now() });
  const write = (id: string) =>
    store.transact((tx) => {
      const [since, until] = [tx.now, tx.now + quarantineMs];
      const stamps = { runningSince: since, stopAskedAt: since, endedAt: since, updateBegunAt: since };
      tx.create('task', task(id, { ...stamps, notBefore: tx.now + delayMs }));
      const status = { state: 'down', message: '', addr: '', since } as const;
      const spec = { Labels: {}, Role: 'worker', Availability: 'drain' } as const;
      tx.create('node', { id, spec, role: 'worker', status, drainedAt: since });
      const service = { Name: id, Labels: {}, TaskTemplate: { ContainerSpec: { Image: 'i' } }, Mode: {} };
      const updateStatus = { state: 'updating', startedAt: since, message: '' } as const;
      tx.create('service', { id, spec: service, specVersion: 1, updateStatus });
      tx.create('network', {
        id,
        spec: { Name: id, Labels: {}, Driver: 'overlay' },
        resting: { '10.0.0.2': until },
      });
    });
  await write('t1');
  await store.transact((tx) => {
    const rootCa = { certPem: '', keyPem: '', joinTokens: { worker: '', manager: '' } };
    const quarantined = { gatewaySubnet: 'g', ingressAddress: 'i', until: tx.now + hourMs };
    const restingPlaces = { gone: quarantined };
    tx.create('cluster', { id: 'c', spec: defaultClusterSpec, rootCa, removedNodes: {}, nextRaftId: 2, restingPlaces });
  });
  const right = store.view.get('task', 't1');
  clock.stepWall(hourMs);
  await write('t2');
  clock.stepWall(-hourMs);
  await clock.advance(1_000);

  await settleStamps(store, clock.now(), new Pace(clock));
  const now = clock.now();
  const { view } = store;
  expect(view.get('task', 't1')).toBe(right);
  const at = { runningSince: now, stopAskedAt: now, endedAt: now, updateBegunAt: now } satisfies Partial<Task>;
  expect(view.get('task', 't2')).toMatchObject({ ...at, notBefore: now + delayMs, meta: { updatedAt: now } });
  expect(view.get('node', 't2')).toMatchObject({ drainedAt: now, status: { since: now } });
  expect(view.get('service', 't2')?.updateStatus?.startedAt).toBe(now);
  expect(listResting(view.get('network', 't2'))).toEqual([['10.0.0.2', now + quarantineMs]]);
  expect(view.cluster()?.restingPlaces?.['gone']?.until).toBe(now + quarantineMs);

  const { version } = view;
  await clock.advance(delayMs);
  await settleStamps(store, clock.now(), new Pace(clock));
  expect(view.version).toBe(version);
});

test('the deadline of a drain and the wait for a migration do not last as long as a clock was ahead', async () => {
  const clock = new VirtualClock();
  const store = createStore({ proposer: null, now: () => clock.now() });
  const [now, late] = [clock.now(), clock.now() + 24 * hourMs];
  await store.transact((tx) => {
    tx.create('task', task('t1', { moveBegunAt: late, restarts: [1, late], leave: { reason: 'drain', since: late } }));
    const spec = { Name: 's', Labels: {}, TaskTemplate: { ContainerSpec: { Image: 'i' } }, Mode: {} };
    tx.create('service', {
      id: 's',
      spec,
      specVersion: 1,
      revisedAt: late,
      jobStatus: { iteration: 1, lastExecution: late },
    });
  });
  await settleStamps(store, now, new Pace(clock));
  expect(store.view.get('task', 't1')).toMatchObject({ moveBegunAt: now, restarts: [1, now], leave: { since: now } });
  expect(store.view.get('service', 's')).toMatchObject({ revisedAt: now, jobStatus: { lastExecution: now } });
});
