import { describe, expect, test } from 'vitest';
import type { TraceEvent } from '../../src/core/index.ts';
import { Cluster } from './harness.ts';

const three = [1, 2, 3];

test('another target replaces the one that was waited for', () => {
  const cluster = Cluster.of(three);
  cluster.elect(1);
  cluster.isolate(3);
  cluster.propose(1, 'a');
  cluster.settle();
  cluster.core(1).transferLeadership(3);
  expect(cluster.core(1).transferLeadership(3)).toBe('started');
  expect(cluster.core(1).transferLeadership(2)).toBe('started');
  cluster.settle();
  expect(cluster.leader()?.id).toBe(2);
});

describe('reports', () => {
  test('an unreachable follower is probed, not streamed to, until it answers', () => {
    const cluster = Cluster.of(three);
    cluster.elect(1);
    cluster.core(1).peerUnreachable(2);
    cluster.core(1).peerUnreachable(1);
    expect(cluster.core(1).status().progress[1]).toMatchObject({ state: 'probe', next: 3 });
    cluster.run(1);
    expect(cluster.core(1).status().progress[1]).toMatchObject({ state: 'replicate' });
  });

  test.each([true, false])('a snapshot report (success: %s) ends the wait, but not the pause', (ok) => {
    const cluster = Cluster.of(three);
    cluster.elect(1);
    cluster.isolate(3);
    cluster.propose(1, 'a', 'b');
    cluster.settle();
    cluster.compact(1, 0);
    cluster.drop = (m) => m.type === 'snapshot';
    cluster.lose = () => undefined;
    cluster.run(2);
    cluster.core(1).snapshotReport(2, ok);
    cluster.core(1).snapshotReport(3, ok);
    expect(cluster.core(1).status().progress[2]).toMatchObject({
      state: 'probe',
      paused: true,
      pendingSnapshot: 0,
      // Behind the snapshot, or behind what it has acknowledged.
      next: ok ? 5 : 3,
    });
  });
});

describe('trace', () => {
  function traced(): { readonly cluster: Cluster; readonly events: TraceEvent[] } {
    const events: TraceEvent[] = [];
    return { cluster: Cluster.of(three, { config: { trace: (event) => events.push(event) } }), events };
  }

  test('reports every kind of transition', () => {
    const { cluster, events } = traced();
    cluster.elect(1);
    cluster.read(1, 5);
    cluster.isolate(3);
    cluster.propose(1, 'a', 'b');
    cluster.settle();
    cluster.compact(1, 0);
    cluster.heal();
    cluster.run(3);
    cluster.change(1, { transition: 'auto', ops: [{ op: 'learner', id: 4 }] });
    cluster.settle();
    cluster.core(1).proposeConfChange({ transition: 'auto', ops: [] });
    cluster.core(1).transferLeadership(2);
    cluster.settle();
    const kinds = new Set(events.map(({ kind }) => kind));
    const expected = [
      ...['campaign', 'precandidate', 'candidate', 'leader', 'follower', 'vote', 'commit', 'refused', 'snapshot'],
      ...['restored', 'conf', 'conf-refused', 'transfer', 'timeout-now'],
    ];
    expect(expected.filter((kind) => !kinds.has(kind))).toEqual([]);
    expect(events.every(({ node, term }) => three.includes(node) && term >= 1)).toBe(true);
  });
});

test('two nodes that campaign at the same moment do not split the vote', () => {
  const cluster = Cluster.of(three);
  cluster.isolate(1);
  for (const id of [3, 2]) cluster.core(id).campaign();
  cluster.settle();
  expect(cluster.leader()?.id).toBe(2);
});
