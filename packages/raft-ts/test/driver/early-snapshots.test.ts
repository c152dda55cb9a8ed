import { expect, test } from 'vitest';
import type { Entry, RaftNodeOptions } from '../../src/index.ts';
import { Cluster, WordList } from './cluster.ts';

/** A state that does not grow with the log: the first word, and the last. */
class FirstAndLast extends WordList {
  override apply(entries: readonly Entry[]): readonly number[] {
    const results = super.apply(entries);
    this.words.splice(1, this.words.length - 2);
    return results;
  }
}

/** Starts three nodes, whose state has about `stateBytes`. */
async function start(stateBytes: number, options: Partial<RaftNodeOptions<number>> = {}): Promise<Cluster> {
  const cluster = new Cluster({ earlySnapshotBytes: 1000, keepEntries: 2, ...options });
  cluster.machineOf = () => new FirstAndLast();
  await cluster.startAll([1, 2, 3]);
  await cluster.untilLeader();
  await cluster.propose('s'.repeat(stateBytes));
  await cluster.runtime.advance(500);
  return cluster;
}

/** Writes entries of 100 bytes. */
async function write(cluster: Cluster, count: number): Promise<void> {
  for (let at = 0; at < count; at++) await cluster.propose(String(at).padEnd(100));
  await cluster.runtime.advance(500);
}

const countTaken = (cluster: Cluster, id: number) => cluster.node(id).metrics().counters.snapshotsTaken;

test('a small state keeps a short log in memory, on every node', async () => {
  const cluster = await start(10);
  await write(cluster, 105);
  for (const id of cluster.ids()) {
    expect(countTaken(cluster, id)).toBe(10);
    expect(cluster.node(id).metrics().gauges.logEntriesInMemory).toBeLessThan(15);
  }
});

test('by default, no snapshot comes before 2 MiB of log', async () => {
  const cluster = new Cluster();
  await cluster.startAll([1]);
  await cluster.untilLeader();
  const counts = [];
  for (const bytes of [2 ** 21 - 1, 1]) {
    await cluster.propose('x'.repeat(bytes));
    await cluster.runtime.advance(500);
    counts.push(countTaken(cluster, 1));
  }
  expect(counts).toEqual([0, 1]);
});

test.each(['taken', 'read at its start', 'received from the leader'])(
  'the next snapshot waits for twice the size of the one that a node has %s',
  async (way) => {
    const cluster = await start(3000);
    let [, id = 0] = cluster.ids();
    if (way === 'read at its start') {
      cluster.crash(id);
      await cluster.start(id);
    } else if (way === 'received from the leader') {
      id = 4;
      await cluster.start(id);
      const leader = await cluster.untilLeader();
      await cluster.finish(leader.changeMembers({ transition: 'auto', ops: [{ op: 'learner', id }] }));
      await cluster.finish(leader.waitCaughtUp(id, { maxLag: 0 }));
    }
    const before = countTaken(cluster, id);
    await write(cluster, 55);
    expect(countTaken(cluster, id)).toBe(before);
    await write(cluster, 10);
    expect(countTaken(cluster, id)).toBe(before + 1);
  },
);

test('the count of entries stays an upper bound for a large state', async () => {
  const cluster = await start(100_000, { snapshotEveryEntries: 20 });
  await write(cluster, 45);
  expect(countTaken(cluster, 1)).toBe(3);
});

test('a leader takes no early snapshot while a peer receives the last one', async () => {
  const cluster = await start(10);
  await write(cluster, 12);
  await cluster.start(4);
  cluster.lose = ({ to, kind, bytes }) => to === 4 && kind === 'snapshot' && bytes > 64;
  const leader = await cluster.untilLeader();
  await cluster.finish(leader.changeMembers({ transition: 'auto', ops: [{ op: 'learner', id: 4 }] }));
  await cluster.runtime.until(() => leader.metrics().gauges.snapshotsSending === 1);
  await write(cluster, 30);
  expect(
    cluster
      .ids()
      .slice(0, 3)
      .map((id) => countTaken(cluster, id)),
  ).toEqual([1, 4, 4]);
});
