import { expect, test } from 'vitest';
import { createStore } from '../../manager/store/store.ts';
import { toVolumeDocument } from './convert.ts';

test("a restored volume shows its labels while the lost node's copy is still listed", () => {
  const { view } = createStore({ proposer: null, now: () => 0 });
  const copy = { name: 'data', createdAt: 0, usedAt: 0, tasks: [] };
  const lost = { ...copy, nodeId: 'lost', settings: 'unknown' };
  const restored = (labels: object) => ({ ...copy, nodeId: 'new', settings: { labels, options: {} } });
  expect(toVolumeDocument(view, 'data', [lost, restored({ team: 'shop' })]).Labels).toEqual({ team: 'shop' });
  expect(toVolumeDocument(view, 'data', [lost, restored({})]).Labels).toBeNull();
});
