import { expect, test } from 'vitest';
import { eventsOf } from './attributes.ts';

test('the removal of a volume from a node is an event of the volume, and none of the node', () => {
  const after = { id: 'n1', spec: { Labels: {} }, status: { state: 'ready' } };
  const before = { ...after, claims: [{ volume: 'data' }] };
  const record = { type: 'volume', action: 'remove', id: 'data', attributes: { name: 'data' } };
  const commit = { events: [{ table: 'node', before, after }], origin: { by: 'socket@n1', record } };
  expect(eventsOf(commit, undefined, 5)).toEqual([{ ...record, at: 5, attributes: { name: 'data', by: 'socket@n1' } }]);
});
