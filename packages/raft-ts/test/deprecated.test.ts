/** Programs as people wrote them against the first release. */
import { expect, test } from 'vitest';
import * as core from '../src/core/index.ts';
import type { CoreConfig, Entry, Forward, Message, StableLog, SyncReady } from '../src/index.ts';
import { decodeBatch, decodeConfChange, EntryKind, emptyConf, encodeBatch, SyncRaft } from '../src/index.ts';
import { drawSwarm, seededRandom } from '../src/sim/index.ts';
import { Cluster } from './driver/cluster.ts';

const bytes = (text: string) => new TextEncoder().encode(text);
const limits = {
  maxMessageBytes: 1000,
  maxInflightMessages: 16,
  maxInflightBytes: 10_000,
  maxUncommittedBytes: 10_000,
  maxApplyBytes: 10_000,
  maxPendingReads: 16,
};

/** A host with one thread, and its log in an array. */
class Host implements StableLog {
  readonly raft: SyncRaft;
  readonly words: string[] = [];
  readonly reads: number[] = [];
  readonly #entries: Entry[] = [];
  skips = false;

  constructor(id: number, config: Partial<CoreConfig>) {
    const old = { stepDownOnRemoval: true, leaseReads: false, forwardProposals: false };
    const timing = { electionTicks: 10, heartbeatTicks: 1, preVote: true, checkQuorum: true };
    this.raft = new SyncRaft({ id, ...timing, ...old, limits, random: seededRandom(id), ...config }, this, {
      hardState: { term: 0, vote: 0, commit: 0 },
      conf: { ...emptyConf, voters: [1, 2, 3] },
      applied: 0,
    });
  }

  firstIndex = () => 1;
  lastIndex = () => this.#entries.length;
  term = (index: number) => (index === 0 ? 0 : (this.#entries[index - 1]?.term ?? 'unavailable'));
  slice = (low: number, high: number) => this.#entries.slice(low - 1, high - 1);
  snapshot = () => 'not-ready' as const;

  work(): readonly Message[] {
    const ready: SyncReady = this.raft.ready();
    if (ready.entries[0]) this.#entries.splice(ready.entries[0].index - 1, Infinity, ...ready.entries);
    for (const entry of ready.committed) {
      if (entry.kind === EntryKind.Config)
        this.raft.core.applyConfChange(this.skips ? 'skip' : decodeConfChange(entry.data), entry);
      else if (entry.data.length > 0) this.words.push(new TextDecoder().decode(entry.data));
    }
    this.reads.push(...ready.reads.map(({ token }) => token));
    this.raft.advance();
    return ready.messages;
  }
}

/** Three hosts, of which the first leads. Messages travel as bytes. */
function group(config: Partial<CoreConfig> = {}) {
  const hosts = [new Host(1, config), new Host(2, config), new Host(3, config)] as const;
  const sent: Message[] = [];
  const settle = () => {
    for (let host: Host | undefined; (host = hosts.find(({ raft }) => raft.hasReady())); ) {
      const messages = decodeBatch(encodeBatch(host.work()));
      sent.push(...messages);
      for (const message of messages) hosts[message.to - 1]?.raft.core.step(message);
    }
  };
  const [one, two, three] = [hosts[0].raft.core, hosts[1].raft.core, hosts[2].raft.core];
  one.campaign();
  settle();
  return { hosts, one, two, three, sent, settle };
}

test('SyncRaft elects and replicates, one Ready at a time', () => {
  const { hosts, one, settle } = group();
  expect(core.SyncRaft).toBe(SyncRaft);
  one.propose([bytes('a'), bytes('b')]);
  settle();
  expect(hosts.map(({ words }) => words.join())).toEqual(['a,b', 'a,b', 'a,b']);
  const { raft } = hosts[0];
  expect(() => raft.advance()).toThrow('without a Ready');
  raft.ready();
  one.propose([bytes('c')]);
  expect(raft.hasReady()).toBe(false);
  expect(() => raft.ready()).toThrow('before advance');
});

test('a follower forwards proposals and changes, if it is told to', () => {
  const { hosts, two, three, sent, settle } = group({ forwardProposals: true });
  expect(two.propose([bytes('a'), bytes('b')])).toEqual({
    ok: false,
    reason: 'not-leader',
    leader: 1,
    forwarded: true,
  });
  two.proposeConfChange({ transition: 'auto', ops: [{ op: 'learner', id: 4 }] });
  settle();
  expect(hosts[2].words).toEqual(['a', 'b']);
  expect(three.status().conf.learners).toEqual([4]);
  expect(sent.filter((message): message is Forward => message.type === 'forward')).toHaveLength(2);
  expect(group().two.propose([bytes('a')])).toEqual({ ok: false, reason: 'not-leader', leader: 1 });
});

test('a host that reads by lease falls back to a quorum', () => {
  const { hosts, one, settle } = group({ leaseReads: true, compat: 'etcd-transcripts' });
  if (!one.leaseUsable() && one.leaseIndex() === 0) one.readIndex(7);
  settle();
  expect(hosts[0].reads).toEqual([7]);
});

test('a change that every host skips has no effect, and the next one is taken', () => {
  const { hosts, one, settle } = group();
  for (const skips of [true, false]) {
    for (const host of hosts) host.skips = skips;
    expect(one.proposeConfChange({ transition: 'auto', ops: [{ op: 'learner', id: skips ? 4 : 5 }] }).ok).toBe(true);
    settle();
  }
  expect(hosts.map(({ raft }) => raft.core.status().conf.learners)).toEqual([[5], [5], [5]]);
});

test('the lead goes to the best voter', () => {
  const { one, two, settle } = group();
  expect(one.transferLeadership('best')).toBe('started');
  settle();
  expect(two.status().role).toBe('leader');
  expect(one.transferLeadership('best')).toBe('not-leader');
});

test('followers that forget their leader elect another at once', () => {
  const { one, two, three, settle } = group();
  expect([one, two, three, three].map((each) => each.forgetLeader())).toEqual([false, true, true, false]);
  two.campaign();
  settle();
  expect(two.status().role).toBe('leader');
});

test('a node reads by lease, promotes a learner, and hands over when it closes', async () => {
  const cluster = new Cluster({ leaseReads: true, leaseMarginMs: 400 });
  await cluster.startAll([1, 2, 3]);
  const leader = await cluster.untilLeader();
  const { at } = await cluster.finish(leader.propose(bytes('a')));
  expect(await cluster.finish(leader.readBarrier({ mode: 'lease' }))).toBe(at.index);
  expect(leader.metrics().counters).toMatchObject({ readsByQuorum: 1, readsByLease: 0 });

  await cluster.start(4);
  await cluster.finish(leader.changeMembers({ transition: 'auto', ops: [{ op: 'learner', id: 4 }] }));
  const other = leader.changeMembers({ transition: 'auto', ops: [{ op: 'learner', id: 5 }] });
  expect((await cluster.finish(leader.promoteWhenCaughtUp(4))).voters).toEqual([1, 2, 3, 4]);
  await other;
  await expect(cluster.finish(leader.promoteWhenCaughtUp(9))).rejects.toMatchObject({ reason: 'not-member' });

  await cluster.finish(leader.close({ transfer: true }));
  expect(leader.status().role).toBe('follower');
  expect(cluster.leader()).toBeDefined();
});

test('the simulator accepts leases as a fault to leave out', () => {
  expect(drawSwarm(3, new Set(['leases']))).toEqual({ ...drawSwarm(3), leaseShare: 0 });
});
