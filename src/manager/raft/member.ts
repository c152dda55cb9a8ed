/**
 * This manager's member of the Raft group. It proposes the store's changes through raft-ts, and
 * applies what is committed. Only this folder knows raft-ts. The disk, the network and the clock
 * are ports, so the simulator runs this very code.
 *
 * Guarantees: a proposal resolves only after its entry is applied here; every wait has a limit;
 * every member knows the addresses of all others. It never interprets changes, retries a proposal
 * whose outcome is unknown, or decides which nodes should be managers.
 */

import type { ConfState, LogStore, NodeState, Runtime, SnapshotStore, Transport } from 'raft-ts';
import { emptyConf, RaftNode } from 'raft-ts';
import type { Clock } from '../../lib/clock.ts';
import { deadline } from '../../lib/clock.ts';
import { defined } from '../../lib/defined.ts';
import { ClusterError } from '../../lib/errors.ts';
import { Histogram } from '../../lib/histogram.ts';
import { Listeners } from '../../lib/listeners.ts';
import type { Log } from '../../lib/log.ts';
import { defaultClusterSpec } from '../../model/defaults.ts';
import type { RaftMemberInfo } from '../../model/messages/control.ts';
import type { Origin } from '../../model/messages/event.ts';
import type { Change } from '../../model/view.ts';
import type { Consensus, Leader } from '../consensus.ts';
import type { Proposer } from '../store/port.ts';
import type { MemoryStore } from '../store/store.ts';
import { AppliedWaiters } from './applied.ts';
import { fromRaft, fromTransfer } from './errors.ts';
import { Health, type HealthOptions } from './health.ts';
import type { Member } from './members.ts';
import { isIn, Members } from './members.ts';
import { MembershipChanges } from './membership-changes.ts';
import { Removal } from './removal.ts';
import type { ApplyResult } from './store-machine.ts';
import { StoreMachine } from './store-machine.ts';

/**
 * The member's disk, network and clock. `storage.ts` and `rpc` have the real ports, and the
 * simulator has its own.
 */
export interface RaftPorts {
  /** The directory of the log and the snapshots, which messages name. */
  readonly directory?: string;
  readonly log: LogStore;
  readonly snapshots: SnapshotStore;
  readonly transport: Transport;
  readonly runtime: Runtime;
}

export interface RaftMemberOptions {
  /**
   * This node. The caller keeps its Raft id: `addMember` returned it, or it is 1 for the first
   * manager.
   */
  readonly self: Member;
  /** The store, whose proposer the member becomes. */
  readonly store: MemoryStore;
  readonly ports: RaftPorts;
  readonly clock: Clock;
  readonly log: Log;
  /** Starts a group of one, unless the log has entries. */
  readonly bootstrap: boolean;
  /** Makes this member the only member of the group. Its whole log counts as committed. */
  readonly forceNewCluster?: boolean;
  /**
   * The members that the leader named when this node joined. The members in the log replace them.
   */
  readonly members?: readonly Member[];
  readonly tickMs?: number;
  readonly electionTicks?: number;
  readonly snapshotEveryEntries?: number;
  /** How many entries before a snapshot are kept for members that lag a little. */
  readonly keepEntries?: number;
}

/**
 * A heartbeat goes out every 180 ms. A follower starts an election after 1.0 to 1.9 s of silence,
 * which is more than five heartbeats, and more than the 600 ms between the heartbeats of earlier
 * versions.
 */
const timing = { tickMs: 60, heartbeatTicks: 3, electionTicks: 16 };
const proposalLimitMs = 5_000;
/**
 * The leader encodes and sends this much in one turn to a manager that is behind, such as one that
 * joins. It still allows 40 MB a second with a round trip of 100 ms.
 */
const maxInflightBytes = 4 * 1024 * 1024;
/** The most proposals in flight. Further ones fail with `exhausted`. */
const proposalsMax = 8_192;
/** How long a stopping leader waits for the leadership transfer: about one election. */
const transferLimitMs = 1_000;

export class RaftMember implements Proposer, Consensus {
  readonly commitSeconds = new Histogram([0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.5, 2.5]);
  readonly health: Health;
  readonly #options: RaftMemberOptions;
  readonly #members: Members;
  readonly #changes: MembershipChanges;
  readonly #applied: AppliedWaiters;
  readonly #stop = new AbortController();
  readonly #leadershipHandlers = new Listeners<[isLeader: boolean, leader: Leader | undefined]>();
  readonly #removal = new Removal();
  readonly #faultHandlers = new Listeners<[fault: Error]>();
  readonly onLeadership = this.#leadershipHandlers.add;
  /** Subscribes to the failure that stops this member for good. */
  readonly onFault = this.#faultHandlers.add;
  #node: RaftNode<ApplyResult> | undefined;
  #state: NodeState = { role: 'follower', term: 0, leader: 0 };
  /** What the handlers of `onLeadership` got last. */
  #notified = '';
  #proposals = 0;

  static async open(options: RaftMemberOptions): Promise<RaftMember> {
    const member = new RaftMember(options);
    await member.#open();
    return member;
  }

  private constructor(options: RaftMemberOptions) {
    const { self, store, clock, log } = options;
    this.#options = options;
    this.#members = new Members(options.bootstrap ? [self] : (options.members ?? []));
    this.#changes = new MembershipChanges({
      self,
      store,
      clock,
      log,
      members: this.#members,
      signal: this.#stop.signal,
      node: () => this.#running(),
      isLeader: () => this.isLeader(),
    });
    this.#applied = new AppliedWaiters(clock);
    this.health = healthOf(options, this.#members, () => (this.#stop.signal.aborted ? undefined : this.#node));
    this.health.onChange(() => this.#notify());
    store.setProposer(this);
  }

  async #open(): Promise<void> {
    const { self, store, ports, bootstrap, forceNewCluster, tickMs, electionTicks } = this.#options;
    const setting = () => (store.view.cluster()?.spec ?? defaultClusterSpec).Raft;
    const { snapshotEveryEntries = () => setting().SnapshotInterval } = this.#options;
    const { keepEntries = () => setting().LogEntriesForSlowFollowers } = this.#options;
    const first: ConfState = { ...emptyConf, voters: [self.raftId] };
    const node = await RaftNode.open<ApplyResult>({
      id: self.raftId,
      ...this.health.watch(ports),
      machine: new StoreMachine({
        store,
        members: this.#members,
        applied: this.#applied,
        onMembersChanged: () => this.#membersChanged(),
      }),
      peers: this.#members.peers(self.raftId),
      proposalTimeoutMs: proposalLimitMs,
      limits: { maxInflightBytes },
      ...(bootstrap ? { bootstrap: first } : {}),
      ...timing,
      ...defined({ forceNewCluster, tickMs, electionTicks }),
      snapshotEveryEntries,
      keepEntries,
      onImpossible: (message, reason) => this.health.impossible(message, reason),
    });
    this.#node = node;
    if (bootstrap && this.#members.conf.voters.length === 0) this.#members.restored(first, this.#members.list());
    node.setPeers(this.#members.peers(self.raftId)); // a snapshot may know more than the caller did
    node.onFault((fault) => this.#failed(fault));
    node.onState((state) => this.#stateChanged(state));
    this.#removal.update(this.isMember());
    // The only voter need not wait for others.
    const { voters } = this.#members.conf;
    if (voters.length === 1 && voters[0] === self.raftId) node.campaign();
  }

  async propose(
    changes: readonly Change[],
    now: number,
    origin?: Origin,
  ): Promise<{ version: number; applied: boolean }> {
    // Encode before any await: the entry is a diff against the current state.
    const data = this.#options.store.encode(changes, now, origin);
    if (this.#proposals >= proposalsMax)
      throw new ClusterError('exhausted', 'too many changes are waiting for a majority of the managers');
    this.#proposals += 1;
    try {
      const start = this.#options.clock.monotonic();
      const { result } = await this.#running().propose(data);
      this.commitSeconds.add((this.#options.clock.monotonic() - start) / 1_000);
      return result;
    } catch (error) {
      throw this.health.explain(fromRaft(error));
    } finally {
      this.#proposals -= 1;
    }
  }

  isLeader(): boolean {
    return this.#state.role === 'leader' && !this.#stop.signal.aborted;
  }

  leader(): Leader | undefined {
    const member = this.#members.get(this.#state.leader);
    // A removed member gets no further entries, so its store must not be read any more.
    const isOutdated = this.#removal.isRemoved || this.health.hasLostEntries || this.#stop.signal.aborted;
    return member === undefined || isOutdated ? undefined : { nodeId: member.nodeId, addr: member.addr };
  }

  /** Calls `handle` when this member learns that the group has removed it. */
  onRemoved(handle: () => void): () => void {
    return this.#removal.onRemoved(handle);
  }

  /** Whether this node is a member, according to the last membership entry that it has applied. */
  isMember(): boolean {
    return isIn(this.#members.conf, this.#options.self.raftId);
  }

  /** Whether this node is a voter, according to the last membership entry that it has applied. */
  isVoter(): boolean {
    return this.#members.conf.voters.includes(this.#options.self.raftId);
  }

  async readBarrier(): Promise<void> {
    const node = this.#running();
    await node.readBarrier().catch((error: unknown) => Promise.reject(fromRaft(error)));
  }

  waitApplied(version: number, limitMs: number): Promise<void> {
    return this.#applied.wait(version, limitMs).catch((error) => Promise.reject(this.health.explain(error)));
  }

  announceCommit(): void {
    this.#node?.announceCommit();
  }

  members(): readonly RaftMemberInfo[] {
    return this.#members.list().map((member) => ({
      ...member,
      leader: member.raftId === this.#state.leader,
      reachability: reachabilityOf(member, this.#options, { leader: this.#state.leader, node: this.#node }),
    }));
  }

  /**
   * Learns the addresses in the leader's list of members: a member can only catch up with a leader
   * whose address it knows.
   */
  learnAddresses(members: readonly Member[]): void {
    this.#members.announce(members);
    this.#node?.setPeers(this.#members.peers(this.#options.self.raftId));
  }

  logEnd(): { readonly term: number; readonly index: number } {
    const { lastTerm: term, lastIndex: index } = this.#running().status();
    return { term, index };
  }

  addMember(nodeId: string, addr: string): Promise<{ raftId: number }> {
    return this.#changes.add(nodeId, addr);
  }

  removeMember(nodeId: string): Promise<void> {
    return this.#changes.remove(nodeId);
  }

  /**
   * Transfers the leadership to the reachable voter with the longest log. Errors: `unavailable`.
   */
  async transferLeadership(): Promise<void> {
    const node = this.#running();
    await node.transferLeadership().catch((error: unknown) => Promise.reject(fromTransfer(error)));
  }

  /** Resolves when the log and the snapshots on disk begin after the entry `from`. */
  async replaceFiles(from: number): Promise<void> {
    await this.#running().snapshot(from);
  }

  /** Transfers the leadership if it can, then stops. Idempotent. */
  async close(options: { readonly transfer?: boolean } = {}): Promise<void> {
    const node = this.#node;
    if (node === undefined) return;
    if ((options.transfer ?? true) && this.isLeader()) {
      const late = () => new ClusterError('deadline', 'no other manager took over the leadership in time');
      await deadline(this.#options.clock, transferLimitMs, this.transferLeadership(), late).catch(() => {});
    }
    await node.close();
    this.health.close();
    if (this.#stop.signal.aborted) return;
    this.#stop.abort(new ClusterError('unavailable', 'this manager is stopping'));
    this.#applied.close(new ClusterError('unavailable', 'this manager is stopping'));
    this.#notify();
  }

  status(): ReturnType<RaftNode<ApplyResult>['status']> {
    return this.#running().status();
  }

  invariants(): readonly string[] {
    return this.#running().invariants();
  }

  #running(): RaftNode<ApplyResult> {
    if (this.#node === undefined || this.#stop.signal.aborted)
      throw new ClusterError('unavailable', 'this manager is stopping');
    return this.#node;
  }

  #membersChanged(): void {
    this.#node?.setPeers(this.#members.peers(this.#options.self.raftId));
    this.#removal.update(this.isMember());
    this.#notify();
    if (this.#node !== undefined) this.#changes.promoteLearners();
  }

  #stateChanged(state: NodeState): void {
    const hasLed = this.#state.role === 'leader' && state.role === 'leader' && state.term !== this.#state.term;
    if (hasLed) {
      // The leadership was lost and won again in one turn. Another node may have led in between, so
      // the handlers must hear of the loss.
      this.#state = { role: 'follower', term: state.term, leader: 0 };
      this.#notify();
    }
    this.#state = state;
    this.#notify();
    this.#changes.promoteLearners();
    void this.#changes.correctAddress();
  }

  /** Calls the leadership handlers when something has changed for them. */
  #notify(): void {
    const isLeader = this.isLeader();
    const leader = this.leader();
    const now = JSON.stringify([isLeader, leader]);
    if (now === this.#notified) return;
    this.#notified = now;
    this.#leadershipHandlers.emit(isLeader, leader);
  }

  #failed(fault: Error): void {
    this.#options.log.error('raft member stopped', { reason: fault });
    this.#applied.close(new ClusterError('unavailable', 'this manager has stopped', { cause: fault }));
    this.#state = { role: 'follower', term: this.#state.term, leader: 0 };
    this.#notify();
    this.#faultHandlers.emit(fault);
  }
}

/**
 * Returns a member's reachability. The leader knows that of every member. A follower knows only the
 * leader's, and infers the rest from the status of the nodes.
 */
function reachabilityOf(
  { raftId, nodeId }: Member,
  { self, store }: RaftMemberOptions,
  { leader, node }: { readonly leader: number; readonly node: RaftNode<ApplyResult> | undefined },
): RaftMemberInfo['reachability'] {
  if (raftId === self.raftId) return 'reachable';
  if (leader === self.raftId || leader === raftId) return node?.isReachable(raftId) ? 'reachable' : 'unreachable';
  const state = store.view.get('node', nodeId)?.status.state;
  if (state === 'ready') return 'reachable';
  return state === 'down' ? 'unreachable' : 'unknown';
}

function healthOf(options: RaftMemberOptions, members: Members, node: HealthOptions['node']): Health {
  const { self, store, ports, clock, log } = options;
  const nameOf = (raftId: number) => {
    const nodeId = (raftId === self.raftId ? self : members.get(raftId))?.nodeId ?? `number ${raftId}`;
    return store.view.get('node', nodeId)?.description?.hostname ?? nodeId;
  };
  return new Health({ raftId: self.raftId, directory: ports.directory ?? 'raft', nameOf, node, clock, log });
}
