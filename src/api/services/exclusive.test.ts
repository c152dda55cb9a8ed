import { afterEach, beforeEach, expect, test } from 'vitest';
import { filtersFor, firstRefusal } from '../../scheduler/filters.ts';
import { NodeInfo } from '../../scheduler/index.ts';
import { node, pendingTask } from '../../scheduler/testing/objects.ts';
import { selfId, TestApi, web } from '../testing/fake-node.ts';

const Labels = { 'tscluster.exclusive': 'true' };
const old = node('old');
const current = { ...old, description: { ...(old.description ?? expect.fail()), leases: true } } as const;

let api: TestApi;
beforeEach(async () => {
  api = await TestApi.make();
  await api.node.store.transact((tx) => {
    tx.update('node', { ...(tx.get('node', selfId) ?? expect.fail()), description: current.description });
  });
});
afterEach(() => api.app.close());

const refusal = async (more: object) => (await api.post('/services/create', web({ Labels, ...more }))).body['message'];

test('an exclusive service is refused while a manager has an older version', async () => {
  await api.node.addNode('old', { role: 'manager', description: old.description ?? expect.fail() });
  expect(await refusal({})).toBe('exclusive services need a newer version on every manager: upgrade old');
  expect(await refusal({ Labels: {} })).toBeUndefined();
});

test('a worker of an older version does not prevent it, but gets none of its tasks', async () => {
  await api.node.addNode('old', { role: 'worker', description: old.description ?? expect.fail() });
  expect(await refusal({})).toBeUndefined();
  const filters = filtersFor({ ...pendingTask('t', 'web'), serviceLabels: Labels });
  expect([old, current].map((one) => firstRefusal(filters, new NodeInfo(one)))).toEqual(['exclusive', undefined]);
});

test.each([
  [{ UpdateConfig: { Order: 'start-first' } }, 'with stop-first'],
  [{ RollbackConfig: { Order: 'start-first' } }, 'with stop-first'],
  [{ Labels: { 'tscluster.exclusive': 'yes' } }, 'label tscluster.exclusive: use true or false, not "yes"'],
])('an exclusive service with %j is refused', async (more, text) => {
  expect(await refusal(more)).toContain(text);
});
