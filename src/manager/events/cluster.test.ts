import { expect, test } from 'vitest';
import { describeClusterChange } from './cluster.ts';

const rootCa = { joinTokens: { worker: 'w', manager: 'm' } };
const before = { spec: { Name: 'default' }, rootCa, backups: { last: { id: 'a', failures: [] } } };

test.each([
  [{ backup: 'started', message: 'backup started' }, { backups: { ...before.backups, running: { id: 'b' } } }],
  [{ backup: 'succeeded', message: 'backup succeeded' }, { backups: { last: { id: 'b', failures: [] } } }],
  [{ backup: 'failed', message: 'backup failed' }, { backups: { last: { id: 'b', failures: ['no room'] } } }],
  [{ message: 'changed notify' }, { spec: { Name: 'default', Labels: { 'tscluster.notify': 'chat' } } }],
  [{ message: 'changed data-path' }, { dataPath: { wanted: 'encrypted' } }],
  [{ message: 'new join token for workers' }, { rootCa: { joinTokens: { worker: 'x', manager: 'm' } } }],
  [{ message: 'CA rotation started' }, { rootCa: { ...rootCa, rotation: { certPem: 'next' } } }],
  [{ message: 'new unlock key' }, { unlockKey: 'key' }],
  [{ message: 'restore of volume db started' }, { volumeHolds: [{ id: 'h', by: 'restore', volume: 'db' }] }],
  [{ rebalanced: '0/1' }, { rebalancing: { Number: 1, Done: 0, Moves: [{}] } }],
  [{ bookkeeping: 'true' }, { generation: 2, nextRaftId: 3, kinds: ['routes'] }],
])('a write of the cluster says %j', (attributes, change) => {
  expect(describeClusterChange({ before, after: { ...structuredClone(before), ...change } })).toEqual(attributes);
});
