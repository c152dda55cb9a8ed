import { describe, expect, test } from 'vitest';
import type { TraceEvent } from '../../src/index.ts';
import { latencyBucketsMs, ProposalDropped, traceLine } from '../../src/index.ts';
import { Cluster, three } from './cluster.ts';

const add = (op: 'learner' | 'voter' | 'remove', id: number) => ({ transition: 'auto', ops: [{ op, id }] }) as const;

describe('leadership', () => {
  test('moves to the voter with the longest log when no node is named', async () => {
    const cluster = await three();
    const [id, behind = 0, ahead = 0] = cluster.ids();
    cluster.lose = ({ to, messages }) => to === behind && messages.some(({ type }) => type === 'append');
    await cluster.propose('a');
    expect(await cluster.finish(cluster.node(id).transferLeadership())).toBe(ahead);
  });

  test('goes neither to a silent node nor to a learner', async () => {
    const cluster = await three();
    const [id, silent = 0, heard = 0] = cluster.ids();
    await cluster.start(4);
    await cluster.finish(cluster.node(id).changeMembers(add('learner', 4)));
    cluster.cut.add(silent);
    await cluster.runtime.advance(2500);
    expect(cluster.node(id).isReachable(silent)).toBe(false);
    expect(await cluster.finish(cluster.node(id).transferLeadership())).toBe(heard);
  });

  test('stays where no other node can take over', async () => {
    const cluster = new Cluster();
    await cluster.startAll([1]);
    const leader = await cluster.untilLeader();
    expect(await cluster.failure(leader.transferLeadership())).toMatchObject({ reason: 'not-member' });
  });

  test('cannot go to a learner or a node outside the group', async () => {
    const cluster = await three();
    const leader = cluster.node(cluster.ids()[0]);
    await cluster.finish(leader.changeMembers(add('learner', 4)));
    for (const target of [4, 9]) {
      expect(await cluster.failure(leader.transferLeadership(target))).toBeInstanceOf(ProposalDropped);
    }
  });
});

describe('forceNewCluster', () => {
  test('lets one survivor go on alone with all it knew to be committed, and grow again', async () => {
    const cluster = await three();
    for (const text of ['a', 'b', 'c']) await cluster.propose(text);
    await cluster.runtime.advance(500);
    const [, survivor = 0] = cluster.ids();
    for (const id of cluster.ids()) cluster.crash(id);
    cluster.optionsOf = () => ({ forceNewCluster: true });
    await cluster.start(survivor);
    cluster.optionsOf = () => ({});
    await cluster.runtime.until(() => cluster.leader()?.status().id === survivor);
    await cluster.propose('d');
    expect(cluster.member(survivor).machine.words).toEqual(['a', 'b', 'c', 'd']);
    expect(cluster.node(survivor).status().conf).toMatchObject({ voters: [survivor], outgoing: [], learners: [] });
    await cluster.start(9);
    await cluster.finish(cluster.node(survivor).changeMembers(add('learner', 9)));
    await cluster.finish(cluster.node(survivor).waitCaughtUp(9));
    await cluster.finish(cluster.node(survivor).changeMembers(add('voter', 9)));
    expect(cluster.member(9).machine.words).toEqual(['a', 'b', 'c', 'd']);
    // Later starts need no force.
    cluster.crash(survivor);
    cluster.crash(9);
    await cluster.start(survivor);
    await cluster.start(9);
    await cluster.untilLeader();
    await cluster.propose('e');
  });

  test('of an empty log is refused', async () => {
    const cluster = new Cluster({ forceNewCluster: true });
    await expect(cluster.start(1)).rejects.toThrow('the log is empty');
  });
});

describe('metrics', () => {
  test('count what happened', async () => {
    const cluster = await three({ snapshotEveryEntries: 10 });
    const [id, follower = 0] = cluster.ids();
    for (let i = 0; i < 25; i++) await cluster.propose(String(i));
    await cluster.finish(cluster.node(id).readBarrier());
    const { counters, gauges, commitLatency } = cluster.node(id).metrics();
    expect(counters).toMatchObject({
      proposalsAccepted: 25,
      proposalsDropped: 0,
      leaderChanges: 1,
      reads: 1,
      snapshotsTaken: 2,
    });
    // With the empty entry that a leader begins with.
    expect(counters.entriesAppended).toBe(26);
    expect(counters.entriesApplied).toBe(26);
    expect(counters.logSyncs).toBeGreaterThanOrEqual(26);
    expect(counters.messagesOut.append).toBeGreaterThanOrEqual(50);
    expect(counters.messagesIn['append-ack']).toBeGreaterThanOrEqual(50);
    expect(cluster.node(follower).metrics().counters.messagesIn.append).toBeGreaterThanOrEqual(25);
    expect(counters.ticks).toBeGreaterThan(5);
    expect(gauges).toMatchObject({ queuedProposals: 0, pendingProposals: 0, waitingReads: 0, inboxMessages: 0 });
    expect(gauges.appliedIndex).toBe(gauges.commitIndex);
    expect(gauges.logEntriesInMemory).toBeGreaterThan(0);
    expect(commitLatency.count).toBe(25);
    expect(commitLatency.counts).toHaveLength(latencyBucketsMs.length + 1);
    expect(commitLatency.counts.reduce((sum, count) => sum + count, 0)).toBe(25);
    // Two disk writes of 2 ms overlap, with a millisecond each way.
    expect(commitLatency.sumMs / 25).toBeCloseTo(4, 0);
  });

  test('are copies: a later event does not change them', async () => {
    const cluster = await three();
    const node = cluster.node(cluster.ids()[0]);
    const before = node.metrics();
    const copy = structuredClone(before);
    await cluster.propose('x');
    expect(before).toEqual(copy);
    expect(node.metrics().counters.proposalsAccepted).toBe(before.counters.proposalsAccepted + 1);
  });
});

describe('the trace', () => {
  test('is one line of JSON per event, from opening on, with bytes left out', async () => {
    const events: TraceEvent[] = [];
    const cluster = await three({ trace: (event: TraceEvent) => events.push(event) });
    await cluster.propose('x');
    const lines = events.map(traceLine);
    for (const line of lines) {
      expect(line).not.toContain('\n');
      expect(JSON.parse(line)).toMatchObject({ node: expect.any(Number), term: expect.any(Number) });
    }
    const kinds = new Set(events.map(({ kind }) => kind));
    for (const kind of ['opened', 'commit']) expect(kinds).toContain(kind);
    expect(traceLine({ node: 1, term: 1, kind: 'x', detail: { data: new Uint8Array(3) } })).toContain('{"bytes":3}');
  });
});
