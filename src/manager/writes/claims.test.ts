import { expect, test } from 'vitest';
import { worldOf } from '../orchestrator/testing/world.ts';
import { followLatestCopy } from './claims.ts';

test.each([
  { outcome: 'goes to the later one', leads: [1, 2], holder: 2 },
  { outcome: 'stays if neither is later', leads: [1, 1], holder: 0 },
])('a claim that two other copies are ahead of $outcome', async ({ leads, holder }) => {
  const world = await worldOf(3);
  await world.cluster(5);
  const Mounts = [{ Type: 'volume', Source: 'data', Target: '/d' }];
  await world.spec('db', { TaskTemplate: { ContainerSpec: { Image: 'db:1', Mounts } } });
  const listNodes = (hasClaim: boolean) =>
    [...world.store.view.list('node')].filter(({ claims = [] }) => claims.length > 0 === hasClaim);
  const nodes = [...listNodes(true), ...listNodes(false)];
  const { lineage, generation } = nodes[0].claims[0].stamp;
  await world.store.transact((tx) => {
    for (const [at, lead] of [0, ...leads].entries()) {
      const stamp = { lineage, generation: generation + lead };
      tx.update('node', { ...nodes[at], volumes: [{ name: 'data', usedBy: 'db.1', usedAt: 1, stamp }] });
    }
    followLatestCopy(tx, 'data');
  });
  expect(listNodes(true).map(({ id }) => id)).toEqual([nodes[holder].id]);
});
