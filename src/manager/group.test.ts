import { expect, test } from 'vitest';
import { VirtualClock } from '../lib/testing/virtual-clock.ts';
import { newNode } from './ca/ca.ts';
import { GroupDiscovery } from './group.ts';
import { createStore } from './store/store.ts';

test('a leader calls each of hundreds of dead workers in turn, ten in three seconds', async () => {
  const clock = new VirtualClock();
  const store = createStore({ proposer: null, now: () => clock.now() });
  const dead = Array.from({ length: 300 }, (_, at) => `dead${at}`);
  await store.transact((tx) => {
    for (const id of ['leader', 'connected', 'left', ...dead]) {
      const node = newNode(id, id === 'leader' ? 'manager' : 'worker', 'active', 0);
      const description = { hostname: id, ...(id === 'left' && { hasLeft: true }) };
      tx.create('node', { ...node, description, status: { ...node.status, addr: id } });
    }
  });
  const leader = { nodeId: 'leader', addr: 'leader:2377' };
  const called = new Set<string>();
  const discovery = new GroupDiscovery({
    view: store.view,
    consensus: { members: () => [leader], leader: () => leader },
    recoveredAt: 0,
    clock,
    dialer: {
      dial(addr) {
        called.add(addr);
        return { compareGroups: () => Promise.reject(new Error('no route')), close() {} };
      },
    },
    hasSession: (id) => id === 'connected',
    onLaterGroup: () => expect.fail(),
  });
  discovery.start();
  await clock.advance(30_100);
  expect(called.size).toBe(100);
  await clock.advance(63_000);
  expect([...called].sort()).toEqual(dead.map((id) => `${id}:2377`).sort());
  await discovery.stop();
});
