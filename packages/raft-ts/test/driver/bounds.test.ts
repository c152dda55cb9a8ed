import { describe, expect, test } from 'vitest';
import { Ticker } from '../../src/driver/ticker.ts';
import type { Message } from '../../src/index.ts';
import { VirtualRuntime } from '../../src/sim/index.ts';
import { Cluster, Process, three } from './cluster.ts';

const word = (text: string) => new TextEncoder().encode(text);
const settle = () => new Promise<void>((resolve) => setImmediate(resolve));

describe('queues', () => {
  test.each([
    ['proposals', { maxProposals: 5 }],
    ['proposed bytes', { maxQueuedBytes: 5 }],
  ])('of %s are bounded: beyond it, queue-full, and what was taken is done', async (_name, bounds) => {
    const cluster = await three({ bounds });
    const leader = cluster.node(cluster.ids()[0]);
    const all = Array.from({ length: 8 }, (_, i) => leader.propose(word(String(i))));
    const outcomes = await cluster.finish(Promise.allSettled(all));
    expect(outcomes.slice(0, 5).every(({ status }) => status === 'fulfilled')).toBe(true);
    for (const outcome of outcomes.slice(5)) expect(outcome).toMatchObject({ reason: { reason: 'queue-full' } });
    expect(leader.metrics().counters).toMatchObject({ proposalsDropped: 3, proposalsAccepted: 5 });
    await cluster.propose('room again');
  });

  test('of reads and requests are bounded', async () => {
    const cluster = await three({ bounds: { maxReads: 2, maxRequests: 2 } });
    const leader = cluster.node(cluster.ids()[0]);
    const reads = Promise.allSettled([1, 2, 3].map(() => leader.readBarrier()));
    const waits = Promise.allSettled([1, 2, 3].map(() => leader.waitCaughtUp(2)));
    for (const [a, b, c] of [await cluster.finish(reads), await cluster.finish(waits)]) {
      expect([a?.status, b?.status]).toEqual(['fulfilled', 'fulfilled']);
      expect(c).toMatchObject({ reason: { reason: 'queue-full' } });
    }
  });

  test('of received messages are bounded, in number and bytes; the rest is lost, and counted', async () => {
    const cluster = await three({ bounds: { maxInboxMessages: 10 } });
    const [leader, follower = 0] = cluster.ids();
    const flood: Message[] = Array.from({ length: 50 }, () => ({
      type: 'heartbeat',
      from: leader,
      to: follower,
      term: 1,
      commit: 0,
      read: 0,
    }));
    const before = cluster.node(follower).metrics().counters.messagesIn.heartbeat;
    cluster.bus.find(follower)?.receive(flood);
    const { messagesDropped, messagesIn } = cluster.node(follower).metrics().counters;
    expect(messagesDropped).toBe(40);
    expect(messagesIn.heartbeat - before).toBe(10);
  });

  test('impossible settings are refused', async () => {
    const refused = (options: object) => expect(new Cluster(options).start(1, [1])).rejects.toThrow(RangeError);
    await refused({ tickMs: 0 });
    await refused({ electionTicks: 1 });
    await refused({ heartbeatTicks: 0 });
    await refused({ limits: { maxApplyBytes: 0 } });
    await refused({ bounds: { maxReads: 0 } });
  });
});

describe('applying', () => {
  test('a long backlog goes on while heartbeats are answered and no other node is elected', async () => {
    const cluster = await three({ bounds: { maxApplyEntries: 4, maxApplyMs: 1 } });
    const [leader, follower = 0] = cluster.ids();
    const { machine } = cluster.member(follower);
    const apply = machine.apply.bind(machine);
    let largest = 0;
    machine.apply = (entries) => {
      largest = Math.max(largest, entries.length);
      return apply(entries);
    };
    const before = cluster.node(leader).status().term;
    const all = Array.from({ length: 500 }, (_, i) => cluster.node(leader).propose(word(String(i))));
    await cluster.finish(Promise.all(all));
    await cluster.runtime.until(() => machine.words.length === 500);
    expect(largest).toBe(4);
    expect(cluster.node(leader).status()).toMatchObject({ role: 'leader', term: before });
  });
});

describe('ticks', () => {
  const following = { tickMs: 100, heartbeatTicks: 1, isLeader: () => false };

  test('a leader wakes once per heartbeat; a follower wakes for each tick only while one is overdue', async () => {
    const runtime = new VirtualRuntime({ seed: 1, settle });
    const seen: string[] = [];
    let isLeader = true;
    const onTicks = (ticks: number) => seen.push(`${runtime.now()}: ${ticks}`);
    const ticker = new Ticker({ runtime, tickMs: 100, heartbeatTicks: 6, isLeader: () => isLeader, onTicks });
    ticker.start();
    await runtime.advance(1250);
    isLeader = false;
    ticker.heardHeartbeat();
    await runtime.advance(600);
    ticker.heardHeartbeat();
    await runtime.advance(750);
    expect(seen).toEqual(['600: 6', '1200: 6', '1850: 6', '2475: 6', '2500: 1', '2600: 1']);
  });

  test('come with the heartbeats while those arrive, and none is lost when they stop', async () => {
    const runtime = new VirtualRuntime({ seed: 1, settle });
    const seen: string[] = [];
    const ticker = new Ticker({ ...following, runtime, onTicks: (ticks) => seen.push(`${runtime.now()}: ${ticks}`) });
    ticker.start();
    for (const ms of [90, 100, 100]) {
      await runtime.advance(ms);
      ticker.heardHeartbeat();
    }
    await runtime.advance(210);
    expect(seen).toEqual(['190: 1', '290: 1', '415: 2', '500: 1']);
  });

  test('after a pause at most two come at once, and the pace is kept', async () => {
    const runtime = new VirtualRuntime({ seed: 1, settle });
    const process = new Process(runtime);
    const seen: [at: number, ticks: number, skipped: number][] = [];
    const ticker = new Ticker({
      ...following,
      runtime: process,
      onTicks: (ticks, skipped) => seen.push([runtime.now(), ticks, skipped]),
    });
    ticker.start();
    await runtime.advance(250);
    process.freeze();
    await runtime.advance(3000);
    process.thaw();
    await runtime.advance(200);
    expect(seen).toEqual([
      [100, 1, 0],
      [200, 1, 0],
      [3250, 2, 28],
      [3300, 1, 0],
      [3400, 1, 0],
    ]);
    ticker.stop();
    await runtime.advance(1000);
    expect(seen).toHaveLength(5);
  });

  test('a follower that was frozen for long does not campaign on waking', async () => {
    const cluster = await three();
    const [leader, follower = 0] = cluster.ids();
    const { term } = cluster.node(leader).status();
    cluster.member(follower).process.freeze();
    await cluster.runtime.advance(20_000);
    cluster.member(follower).process.thaw();
    await cluster.runtime.advance(2000);
    expect(cluster.node(leader).status()).toMatchObject({ role: 'leader', term });
    expect(cluster.node(follower).metrics().counters.ticksSkipped).toBeGreaterThan(190);
  });
});
