import { expect, test } from 'vitest';
import { TaskState } from '../../model/task-state.ts';
import type { Move, MovePhase } from '../../model/volumes/move.ts';
import type { CopyMark } from '../../model/volumes/volume.ts';
import { worldOf } from '../orchestrator/testing/world.ts';
import { applyReport } from '../writes/claims.ts';
import { decideMove, type Outcome } from './decide.ts';

/** `data` is on its way from n1 to n2. The task of `db` has been told to stop, and still runs. */
async function moving(phase: MovePhase) {
  const world = await worldOf(1);
  const { store, clock } = world;
  await world.cluster(5);
  const Mounts = [{ Type: 'volume', Source: 'data', Target: '/d' }] as const;
  await world.spec('db', { TaskTemplate: { ContainerSpec: { Image: 'db:1', Mounts } } });
  await world.node('n2');
  await world.stop();
  const [task] = world.running('db');
  const { stamp } = store.view.get('node', 'n1').claims[0];
  const reportMark = (mark?: CopyMark) =>
    store.transact((tx) => applyReport(tx, 'n1', [{ name: 'data', usedBy: 'db.1', usedAt: 1, stamp, mark }]));
  await reportMark();
  await store.transact((tx) => {
    for (const node of [...tx.list('node')])
      tx.update('node', { ...node, description: { ...node.description, movesVolumes: true } });
    tx.update('task', { ...task, desired: TaskState.shutdown });
    const route = { volumes: ['data'], from: 'n1', to: 'n2', slots: ['db.1'] };
    tx.create('move', { id: 'move', ...route, phase, isAutomatic: false });
  });
  return {
    reportMark,
    reportEnd: () => world.report(task.id, TaskState.shutdown),
    decide: (outcome?: Outcome) => decideMove(store.view, store.view.get('move', 'move') as Move, outcome, clock.now()),
  };
}

test('the last copy waits until a slowly stopping task has ended', async () => {
  const { decide, reportEnd } = await moving('stopping');
  expect(decide()).toEqual({});
  await reportEnd();
  expect(decide().move?.phase).toBe('verifying');
});

test('the target gets the volume only when the source has reported that its copy is the old one', async () => {
  const { decide, reportEnd, reportMark } = await moving('verifying');
  await reportEnd();
  expect(decide({}).move).toBeUndefined();
  await reportMark({ state: 'old', moveId: 'move' });
  expect(decide({}).move).toMatchObject({ phase: 'switched' });
});
