/** A member that lies, for longer than the quick tests have time for, and to whole nodes. */
import { expect, test } from 'vitest';
import type { NodeId } from '../../src/index.ts';
import { decodeBatch, encodeBatch } from '../../src/index.ts';
import { Random } from '../core/harness.ts';
import { hostile, lie, walkWithLiar } from '../core/hostile.ts';
import { Cluster } from '../driver/cluster.ts';

test('no core stops for what a hostile member says', () => {
  const count = process.env['TESTS'] === 'all' ? 500 : 100;
  for (let seed = 1000; seed < 1000 + count; seed += 1) walkWithLiar(seed, 2000);
});

/**
 * A snapshot that could be true is believed, so its content is one that the state machine can read.
 */
async function* content(): AsyncIterable<Uint8Array> {
  yield new TextEncoder().encode('["lie"]');
}

async function tell(cluster: Cluster, random: Random, id: NodeId): Promise<void> {
  const transport = cluster.bus.find(id);
  const messages = Array.from({ length: 1 + random.below(3) }, () => lie(random, cluster.node(id).status()));
  transport?.receive(decodeBatch(encodeBatch(messages)));
  for (const message of messages) {
    if (message.type !== 'snapshot') continue;
    await cluster.failure(transport?.snapshotHandler?.(message, content()) ?? Promise.resolve());
  }
}

test('no node stops for what a hostile member says', async () => {
  for (let seed = 1; seed <= 20; seed += 1) {
    const random = new Random(seed);
    const cluster = new Cluster({ keepEntries: 4, snapshotEveryEntries: 10 }, seed);
    await cluster.startAll([1, 2, hostile]);
    cluster.cut.add(hostile);
    for (let step = 0; step < 200; step += 1) {
      const id = 1 + random.below(2);
      await tell(cluster, random, id);
      if (random.below(3) === 0) await cluster.runtime.advance(random.below(300));
      const leader = cluster.leader();
      leader?.propose(new TextEncoder().encode('word')).catch(() => {});
      const faults = [1, 2].map((each) => cluster.member(each).fault?.message);
      expect(faults, `seed ${String(seed)}`).toEqual([undefined, undefined]);
    }
  }
});
