import { expect, test } from 'vitest';
import { TaskState } from '../../../model/task-state.ts';
import { nodeDraft, rawSession, TestCluster, taskDraft } from '../testing/cluster.ts';
import { Outbox, waitingSetsMax } from './outbox.ts';
import { emptyContents } from './parts.ts';

/** One message of this size fills a turn. */
const removedTasks = Array.from({ length: 10_000 }, (_, at) => `t${at}`);

function makeOutbox() {
  const sent = [];
  const outbox = new Outbox((nodeId, set) => sent.push(`${nodeId}${set.resultsIn}`));
  const post = (resultsIn, ...nodeIds) =>
    outbox.post(nodeIds.map((nodeId) => ({ nodeId, sets: [{ ...emptyContents(), removedTasks, resultsIn }] })));
  return { outbox, sent, post };
}

test('what does not fit into a turn waits, and no later message overtakes it', () => {
  const { sent, post } = makeOutbox();
  post(1, 'a', 'b');
  expect(sent).toEqual(['a1']);
  post(2, 'b');
  expect(sent).toEqual(['a1', 'b1', 'b2']);
});

test('a new session gets nothing that waited for the old one', () => {
  const { outbox, sent, post } = makeOutbox();
  post(7, 'a', 'b');
  outbox.forget('b');
  post(2, 'b');
  expect(sent).toEqual(['a7', 'b2']);
});

test('only a bounded number of messages wait for a node', () => {
  const { outbox, post } = makeOutbox();
  for (let version = 0; version < waitingSetsMax; version++) post(version, 'a', 'b');
  expect(outbox.isEmpty).toBe(false);
  post(waitingSetsMax, 'a', 'b');
  expect(outbox.isEmpty).toBe(true);
});

test('a change that takes several turns reaches every node, and each before its own new tasks', async () => {
  const cluster = new TestCluster();
  await cluster.start();
  const nodeIds = Array.from({ length: 120 }, (_, at) => `n${at}`);
  const status = { state: TaskState.running, timestamp: 1, message: 'started', err: '' };
  const addTask = (tx, id, nodeId, address) =>
    tx.create('task', taskDraft(id, nodeId, { status, attachments: [{ networkId: 'net', addresses: [address] }] }));
  await cluster.change((tx) => {
    const allocation = { vni: 4097, subnets: [{ subnet: '10.0.0.0/16', gateway: '10.0.0.1' }] };
    tx.create('network', { id: 'net', spec: { Name: 'net', Labels: {}, Driver: 'overlay' }, allocation });
    for (const id of nodeIds) tx.create('node', nodeDraft(id));
  });
  await cluster.change((tx) => nodeIds.map((id, at) => addTask(tx, `old${at}`, id, `10.0.1.${at}/16`)));
  const sessions = [];
  for (const id of nodeIds) {
    sessions.push(rawSession(cluster, id));
    await sessions.at(-1).hello();
  }
  await cluster.clock.advance(100);
  for (const { received } of sessions) received.length = 0;

  await cluster.change((tx) => {
    for (let at = 0; at < 190; at++) addTask(tx, `new${at}`, nodeIds.at(-1), `10.0.2.${at}/16`);
  });
  await cluster.clock.advance(100);

  const countRecords = ({ received }) =>
    received.flatMap(({ kind, set }) => (kind === 'network' ? set.tasks : [])).length;
  expect(sessions.map(countRecords)).toEqual(nodeIds.map(() => 190));
  expect(sessions.at(-1).received.map(({ kind }) => kind)).toEqual(['network', 'assignments']);
});
