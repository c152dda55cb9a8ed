import { describe, expect, test } from 'vitest';
import { Mail } from '../../src/driver/mail.ts';
import { Metrics } from '../../src/driver/metrics.ts';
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
const mailOn = (clock: VirtualRuntime, commitDelayMs = 4, peer = { match: 100 }) => {
  const sent: Message[][] = [];
  const transport = { send: (_to: NodeId, batch: Message[]) => sent.push([...batch]) } as unknown as Transport;
  return {
    mail: new Mail(
      { runtime: clock, transport, commitDelayMs, limits: { maxMessageBytes: 3 } },
      new Metrics(),
      () => peer.match,
    ),
    sent,
  };
};

describe('a mere commit index', () => {
  test('travels with the next append that says as much', () => {
    const { mail, sent } = mailOn(runtime());
    mail.post(append(5));
    mail.flush();
    expect(sent).toEqual([]);
    mail.post(append(6, 1));
    mail.flush();
    expect(sent).toEqual([[append(6, 1)]]);
  });

  test('goes alone after its delay, and only once', async () => {
    const clock = runtime();
    const { mail, sent } = mailOn(clock);
    mail.post(append(4));
    mail.post(append(5));
    await clock.advance(3);
    expect(sent).toEqual([]);
    await clock.advance(1);
    expect(sent).toEqual([[append(5)]]);
    await clock.advance(100);
    expect(sent).toHaveLength(1);
  });

  test('never goes alone while each next append comes within the delay', async () => {
    const clock = runtime();
    const { mail, sent } = mailOn(clock);
    for (const commit of [3, 4, 5]) {
      mail.post(append(commit));
      await clock.advance(3);
      mail.post(append(commit, 1));
      mail.flush();
    }
    expect(sent.flat()).toEqual([append(3, 1), append(4, 1), append(5, 1)]);
  });

  test('waits its whole delay on the timer of an earlier one, and no longer', async () => {
    const clock = runtime();
    const { mail, sent } = mailOn(clock);
    mail.post(append(4));
    mail.post(append(4, 1));
    mail.flush();
    await clock.advance(3);
    mail.post(append(5));
    await clock.advance(3);
    expect(sent).toEqual([[append(4, 1)]]);
    await clock.advance(1);
    expect(sent).toEqual([[append(4, 1)], [append(5)]]);
  });

  test('has its own deadline for each peer', async () => {
    const clock = runtime();
    const { mail, sent } = mailOn(clock);
    for (const to of [2, 3, 4]) {
      mail.post({ ...append(5), to });
      await clock.advance(1);
    }
    await clock.advance(2);
    expect(sent.flat().map(({ to }) => to)).toEqual([2, 3]);
  });

  test('is not dropped for an append that says less', () => {
    const { mail, sent } = mailOn(runtime());
    mail.post(append(5, 0, 9));
    mail.post(append(5, 1, 5));
    mail.flush();
    expect(sent).toEqual([[append(5, 0, 9), append(5, 1, 5)]]);
  });

  test('does not wait at all with a delay of 0, nor when everything has to go', () => {
    const eager = mailOn(runtime(), 0);
    eager.mail.post(append(5));
    eager.mail.flush();
    expect(eager.sent).toHaveLength(1);
    const { mail, sent } = mailOn(runtime());
    mail.post(append(5));
    mail.flushAll();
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

describe('entries for a follower that the last commit did not need', () => {
  /** Entry 5 is committed without the peer, whose commit index waits. */
  const spare = (clock = runtime()) => {
    const peer = { match: 4 };
    const { mail, sent } = mailOn(clock, 4, peer);
    mail.post(append(5));
    return { mail, sent, peer };
  };

  test('leave as one append when the first one is due, although its acknowledgement came meanwhile', async () => {
    const clock = runtime();
    const { mail, sent, peer } = spare(clock);
    peer.match = 5;
    mail.post(append(5, 1, 5));
    await clock.advance(3);
    mail.post(append(6, 0, 6));
    mail.post(append(6, 1, 6));
    mail.flush();
    expect(sent).toEqual([]);
    await clock.advance(1);
    expect(sent).toEqual([[append(6, 2, 5)]]);
  });

  test('do not wait when nothing else waits', () => {
    const { mail, sent } = spare();
    mail.flushAll();
    mail.post(append(5, 1, 5));
    mail.flush();
    expect(sent).toEqual([[append(5)], [append(5, 1, 5)]]);
  });

  test.each([
    ['would exceed the size of a message', append(5, 2, 7)],
    ['do not follow', append(5, 1, 6)],
    ['are of another term', { ...append(5, 1, 7), term: 4 }],
    ['are for another membership', { ...append(5, 1, 7), epoch: 1 }],
  ])('are not joined by entries that %s', (_name, later) => {
    const { mail, sent } = spare();
    mail.post(append(5, 2, 5));
    mail.post(later);
    mail.flush();
    expect(sent).toEqual([[append(5, 2, 5), later]]);
  });

  test('leave before several small appends together exceed the size of a message', () => {
    const { mail, sent } = spare();
    for (const prev of [5, 6, 7, 8]) mail.post(append(5, 1, prev));
    mail.flush();
    expect(sent).toEqual([[append(5, 3, 5), append(5, 1, 8)]]);
  });

  test('stop waiting once a commit has needed it', () => {
    const { mail, sent, peer } = spare();
    mail.post(append(5, 1, 5));
    peer.match = 6;
    mail.post(append(6, 1, 6));
    mail.flush();
    expect(sent).toEqual([[append(6, 2, 5)]]);
  });

  test('race once after a heartbeat, so that a slow follower does not stay in the quorum', () => {
    const { mail, sent } = spare();
    const heartbeat: Message = { type: 'heartbeat', from: 1, to: 2, term: 3, commit: 4, read: 0 };
    mail.post(heartbeat);
    for (const commit of [6, 7]) for (const entries of [0, 1]) mail.post(append(commit, entries, commit));
    mail.flush();
    expect(sent).toEqual([[append(5), heartbeat, append(6, 1, 6)]]);
  });

  /** A stream of proposals, one at a time, which has begun. One follower gets batches. */
  const streaming = async (commitDelayMs: number) => {
    const cluster = await three({ commitDelayMs, tickMs: 1000 });
    const [leader, slow = 0, quick = 0] = cluster.ids();
    const { process } = cluster.member(slow);
    process.freeze();
    await cluster.propose('first');
    process.thaw();
    for (let i = 0; i < 5; i++) await cluster.propose(String(i));
    const lastIndex = (id: NodeId) => cluster.node(id).status().lastIndex;
    expect(lastIndex(leader) - lastIndex(slow)).toBe(5);
    return { cluster, leader, slow, quick };
  };

  test('reach it within the delay', async () => {
    const { cluster, slow } = await streaming(200);
    await cluster.runtime.advance(200);
    expect(cluster.member(slow).machine.words).toHaveLength(6);
  });

  test('make the commit when the other follower fails, and only one proposal waits for them', async () => {
    const { cluster, quick } = await streaming(200);
    cluster.cut.add(quick);
    const timed = async () => {
      const before = cluster.runtime.now();
      await cluster.propose('word');
      return cluster.runtime.now() - before;
    };
    expect(await timed()).toBeLessThanOrEqual(200);
    expect(await timed()).toBeLessThan(20);
  });

  test('reach it at once when it is to become the leader', async () => {
    const { cluster, leader, slow } = await streaming(200);
    const transfer = cluster.node(leader).transferLeadership(slow);
    await cluster.runtime.advance(30);
    expect(cluster.node(slow).status().role).toBe('leader');
    await cluster.finish(transfer);
  });

  test('reach it at once when it reads', async () => {
    const { cluster, slow } = await streaming(200);
    const read = cluster.node(slow).readBarrier();
    await cluster.runtime.advance(20);
    expect(cluster.member(slow).machine.words).toHaveLength(6);
    await read;
  });
});
