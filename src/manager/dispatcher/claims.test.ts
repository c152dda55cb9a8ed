import { expect, test } from 'vitest';
import type { ReportedVolume } from '../../model/volumes/volume.ts';
import { type World, worldOf } from '../orchestrator/testing/world.ts';
import { applyReport } from '../writes/claims.ts';
import { listTaskClaims } from './claims.ts';

const Mounts = [{ Type: 'volume', Source: 'data', Target: '/d' }] as const;
const TaskTemplate = { ContainerSpec: { Image: 'db:1', Mounts } };

/** `db` runs on n1, and owns the volume `data`. */
async function withDb() {
  const world = await worldOf(1);
  await world.cluster(5);
  await world.spec('db', { TaskTemplate });
  const { stamp } = world.store.view.get('node', 'n1').claims[0];
  const folder = { name: 'data', usedBy: 'db.1', usedAt: 1, stamp };
  await reports(world, [folder]);
  return { world, folder };
}

const reports = ({ store }: World, volumes: readonly ReportedVolume[]) =>
  store.transact((tx) => applyReport(tx, 'n1', volumes));
const claimsOf = (world: World, service: string) => listTaskClaims(world.store.view, world.tasks(service)[0]);

test.each(['runs', 'was removed, and may be deployed again'])(
  'a task that owns nothing may not make anew the missing folder of a database that %s',
  async (state) => {
    const { world } = await withDb();
    if (state !== 'runs') await world.removeService('db');
    await world.spec('agent', { TaskTemplate, Mode: { Global: {} } });
    await reports(world, []);
    expect(claimsOf(world, 'agent')).toEqual([{ volume: 'data', mustExist: true }]);
  },
);

test('a task that has its node already is held back from files that a later generation has replaced', async () => {
  const { world, folder } = await withDb();
  expect(claimsOf(world, 'db')).toEqual([{ volume: 'data', mustExist: true }]);
  await reports(world, [{ ...folder, stamp: { ...folder.stamp, supersededBy: folder.stamp.generation + 1 } }]);
  expect(claimsOf(world, 'db')).toEqual([{ volume: 'data', holds: 'prepare' }]);
});
