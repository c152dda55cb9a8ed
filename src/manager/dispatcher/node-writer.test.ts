import { expect, test } from 'vitest';
import { ClusterError } from '../../lib/errors.ts';
import { silentLog } from '../../lib/log.ts';
import { VirtualClock } from '../../lib/testing/virtual-clock.ts';
import { nodeDraft } from '../orchestrator/testing/world.ts';
import { createStore } from '../store/store.ts';
import { NodeWriter } from './node-writer.ts';

test('a node that has returned is ready, although its "down" is committed after that write gave up', async () => {
  const clock = new VirtualClock();
  const store = createStore({ proposer: null, now: () => clock.now() });
  await store.transact((tx) => tx.create('node', nodeDraft('n1')));
  const held = [];
  let [version, hangs] = [store.view.version, true];
  const commit = (entry) => ({ version: ++version, applied: store.apply(version, entry) });
  store.setProposer({
    async propose(changes, now) {
      if (!hangs) return commit(store.encode(changes, now));
      held.push(store.encode(changes, now));
      throw new ClusterError('deadline', 'the disk hangs');
    },
  });
  const writer = new NodeWriter(store, { clock, log: silentLog });
  writer.write('n1', { state: 'down' });
  await clock.advance(100);
  writer.write('n1', { state: 'ready' });
  await clock.advance(2_000);
  hangs = false;
  held.forEach(commit);
  expect(store.view.get('node', 'n1').status.state).toBe('down');
  await clock.advance(2_000);
  expect(store.view.get('node', 'n1').status.state).toBe('ready');
});
