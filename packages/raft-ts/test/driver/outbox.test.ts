import { describe, expect, test } from 'vitest';
import { Metrics } from '../../src/driver/metrics.ts';
import { Outbox } from '../../src/driver/outbox.ts';
import type { Append, Message, NodeId, Transport } from '../../src/index.ts';
import { VirtualRuntime } from '../../src/sim/index.ts';
import { three } from './cluster.ts';

const word = (text: string) => new TextEncoder().encode(text);
const settle = () => new Promise<void>((resolve) => setImmediate(resolve));
const runtime = () => new VirtualRuntime({ seed: 1, settle });
const append = (commit: number, entries = 0, prev = 5): Append => ({
  type: 'append',
  from: 1,
  to: 2,
  term: 3,
  prev: { term: 3, index: prev },
  entries: Array.from({ length: entries }, (_, i) => ({ term: 3, index: prev + 1 + i, kind: 0, data: word('x') })),
  commit,
  epoch: 0,
});
const outboxOn = (clock: VirtualRuntime, commitDelayMs = 4) => {
  const sent: Message[][] = [];
  const transport = { send: (_to: NodeId, batch: Message[]) => sent.push([...batch]) } as unknown as Transport;
  return { outbox: new Outbox({ runtime: clock, transport, commitDelayMs }, new Metrics()), sent };
};

describe('a mere commit index', () => {
  test('travels with the next append that says as much', () => {
    const { outbox, sent } = outboxOn(runtime());
    outbox.post(append(5));
    outbox.flush();
    expect(sent).toEqual([]);
    outbox.post(append(6, 1));
    outbox.flush();
    expect(sent).toEqual([[append(6, 1)]]);
  });

  test('goes alone after its delay, and only once', async () => {
    const clock = runtime();
    const { outbox, sent } = outboxOn(clock);
    outbox.post(append(4));
    outbox.post(append(5));
    await clock.advance(3);
    expect(sent).toEqual([]);
    await clock.advance(1);
    expect(sent).toEqual([[append(5)]]);
    await clock.advance(100);
    expect(sent).toHaveLength(1);
  });

  test('never goes alone while each next append comes within the delay', async () => {
    const clock = runtime();
    const { outbox, sent } = outboxOn(clock);
    for (const commit of [3, 4, 5]) {
      outbox.post(append(commit));
      await clock.advance(3);
      outbox.post(append(commit, 1));
      outbox.flush();
    }
    expect(sent.flat()).toEqual([append(3, 1), append(4, 1), append(5, 1)]);
  });

  test('waits its whole delay on the timer of an earlier one, and no longer', async () => {
    const clock = runtime();
    const { outbox, sent } = outboxOn(clock);
    outbox.post(append(4));
    outbox.post(append(4, 1));
    outbox.flush();
    await clock.advance(3);
    outbox.post(append(5));
    await clock.advance(3);
    expect(sent).toEqual([[append(4, 1)]]);
    await clock.advance(1);
    expect(sent).toEqual([[append(4, 1)], [append(5)]]);
  });

  test('leaves for all peers at the deadline of the first', async () => {
    const clock = runtime();
    const { outbox, sent } = outboxOn(clock);
    for (const to of [2, 3, 4]) {
      outbox.post({ ...append(5), to });
      await clock.advance(1);
    }
    await clock.advance(2);
    expect(sent.flat().map(({ to }) => to)).toEqual([2, 3, 4]);
  });

  test('is not dropped for an append that says less', () => {
    const { outbox, sent } = outboxOn(runtime());
    outbox.post(append(5, 0, 9));
    outbox.post(append(5, 1, 5));
    outbox.flush();
    expect(sent).toEqual([[append(5, 0, 9), append(5, 1, 5)]]);
  });

  test('does not wait at all with a delay of 0, nor when everything has to go', () => {
    const eager = outboxOn(runtime(), 0);
    eager.outbox.post(append(5));
    eager.outbox.flush();
    expect(eager.sent).toHaveLength(1);
    const { outbox, sent } = outboxOn(runtime());
    outbox.post(append(5));
    outbox.flushAll();
    expect(sent).toHaveLength(1);
  });

  test('reaches followers soon, and one at a time costs one append per follower', async () => {
    const cluster = await three({ commitDelayMs: 20 });
    const [id, ...followers] = cluster.ids();
    const before = cluster.node(id).metrics().counters.messagesOut.append;
    for (let i = 0; i < 20; i++) await cluster.propose(String(i));
    expect(cluster.node(id).metrics().counters.messagesOut.append - before).toBeLessThanOrEqual(42);
    await cluster.runtime.advance(30);
    for (const follower of followers) expect(cluster.member(follower).machine.words).toHaveLength(20);
  });

  test('reaches followers without the delay when the leader announces it', async () => {
    const cluster = await three({ commitDelayMs: 1000 });
    const [id, follower = 0] = cluster.ids();
    await cluster.propose('word');
    const { words } = cluster.member(follower).machine;
    expect(words).toEqual([]);
    cluster.node(id).announceCommit();
    await cluster.runtime.advance(5);
    expect(words).toEqual(['word']);
  });

  test('a removed member hears of its removal even if its address is forgotten at once', async () => {
    const cluster = await three({ commitDelayMs: 1000 });
    const [id, gone = 0] = cluster.ids();
    const { machine } = cluster.member(id);
    cluster.machineOf = () => machine;
    let forgotten = false;
    machine.configured = (conf) => {
      forgotten = !conf.voters.includes(gone);
    };
    cluster.lose = ({ to }) => forgotten && to === gone;
    const removal = { transition: 'auto', ops: [{ op: 'remove', id: gone }] } as const;
    await cluster.finish(cluster.node(id).changeMembers(removal));
    await cluster.runtime.advance(100);
    expect(cluster.node(gone).status().conf.voters).not.toContain(gone);
  });
});

test('a stream of proposals does not wait for the delay when one follower fails', async () => {
  const cluster = await three({ commitDelayMs: 200, tickMs: 1000 });
  const [, ...followers] = cluster.ids();
  for (let i = 0; i < 5; i++) await cluster.propose(String(i));
  await cluster.runtime.advance(10);
  expect(new Set(cluster.ids().map((id) => cluster.node(id).status().lastIndex)).size).toBe(1);
  cluster.cut.add(followers[0]);
  const before = cluster.runtime.now();
  await cluster.propose('word');
  expect(cluster.runtime.now() - before).toBeLessThan(20);
});

test('a follower that reads does not wait for the delay', async () => {
  const cluster = await three({ commitDelayMs: 200, tickMs: 1000 });
  const [, follower] = cluster.ids();
  await cluster.propose('word');
  const read = cluster.node(follower).readBarrier();
  await cluster.runtime.advance(20);
  expect(cluster.member(follower).machine.words).toEqual(['word']);
  await read;
});
