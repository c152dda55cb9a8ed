import { expect, test } from 'vitest';
import { groupByDeadNode } from './problem-groups.ts';

test('a problem goes under the dead node that it waits for, and under no other', () => {
  const make = (kind: string, on: string) => ({
    code: kind === 'node' ? 'node-down' : 'volume-unavailable',
    subject: { kind },
    text: '',
    remedy: [{ on, run: 'systemctl start tscluster' }],
  });
  const [n1, n2, db, other] = [make('node', 'n1'), make('node', 'n2'), make('service', 'n2'), make('service', 'n3')];
  expect(groupByDeadNode([n1, n2, db, other])).toEqual([
    { problem: n1, effects: [] },
    { problem: n2, effects: [db] },
    { problem: other, effects: [] },
  ]);
});
