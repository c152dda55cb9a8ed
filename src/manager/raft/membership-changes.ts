/**
 * Adds, promotes and removes members of the Raft group, on the leader and one at a time. It refuses
 * a removal that would cost the quorum.
 */
import type { ConfChange, ConfState, RaftNode } from 'raft-ts';
import { type Clock, sleep } from '../../lib/clock.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import { SerialQueue } from '../../lib/serial-queue.ts';
import { attributed } from '../store/attributed.ts';
import type { MemoryStore } from '../store/store.ts';
import { fromRaft, isConfPending, noLeaderMessage, quorumLossMessage } from './errors.ts';
import type { Member, Members } from './members.ts';
import { encodeContext, keepsQuorum } from './members.ts';

interface MembershipChangesOptions {
  readonly self: Member;
  readonly members: Members;
  readonly store: MemoryStore;
  readonly clock: Clock;
  readonly log: Log;
  /** Returns the Raft node. Throws `unavailable` when the member does not run. */
  readonly node: () => Pick<RaftNode<unknown>, 'changeMembers' | 'isReachable' | 'waitCaughtUp'>;
  readonly isLeader: () => boolean;
  readonly signal: AbortSignal;
}

const retryMs = 250;
const triesMax = 20;

export class MembershipChanges {
  readonly #options: MembershipChangesOptions;
  readonly #queue = new SerialQueue();
  /** Raft ids of the learners that wait for their promotion. */
  readonly #promoting = new Set<number>();

  constructor(options: MembershipChangesOptions) {
    this.#options = options;
  }

  /**
   * Adds a node as a learner. It becomes a voter once it has caught up, whichever node leads then.
   * The node must start its member with the id that this returns. A former member gets a new id: it
   * may have lost its log, and with it its votes.
   */
  add(nodeId: string, addr: string): Promise<{ raftId: number }> {
    return this.#run(async () => {
      this.#assertLeader();
      if (nodeId === this.#options.self.nodeId)
        throw new ClusterError('failed_precondition', 'this node leads the group already');
      if (addr === '') throw new ClusterError('invalid', 'a manager needs an address that the others can reach');
      await this.#remove(nodeId);
      const raftId = await this.#newRaftId();
      const context = encodeContext({ raftId, nodeId, addr });
      await this.#change({ transition: 'auto', ops: [{ op: 'learner', id: raftId }], context });
      return { raftId };
    });
  }

  /** Replicates the leader's own address if it changed, as it can in a recovery. */
  async correctAddress(): Promise<void> {
    const { self, members, isLeader, log } = this.#options;
    const known = members.get(self.raftId)?.addr;
    if (!isLeader() || known === undefined || known === self.addr) return;
    const ops = [{ op: 'update', id: self.raftId }] as const;
    await this.#run(() => this.#change({ transition: 'auto', ops, context: encodeContext(self) })).catch((error) =>
      log.debug('the new address of this manager has to wait', { reason: messageOf(error) }),
    );
  }

  /** Removes the node from the group. Does nothing for a node that is not a member. */
  remove(nodeId: string): Promise<void> {
    return this.#run(async () => {
      this.#assertLeader();
      await this.#remove(nodeId);
    });
  }

  promoteLearners(): void {
    if (!this.#options.isLeader()) return;
    for (const raftId of this.#options.members.conf.learners) {
      if (this.#promoting.has(raftId)) continue;
      this.#promoting.add(raftId);
      void this.#promote(raftId).finally(() => this.#promoting.delete(raftId));
    }
  }

  /**
   * Makes a learner a voter once it has caught up. Retries until the node is no longer a learner or
   * the leadership is lost; the next leader then continues.
   */
  async #promote(raftId: number): Promise<void> {
    const { clock, log, members, node, isLeader, signal } = this.#options;
    const isLearner = () => members.conf.learners.includes(raftId);
    while (isLeader() && isLearner()) {
      try {
        await node().waitCaughtUp(raftId, { signal });
        await this.#run(async () => {
          if (isLearner()) await this.#change({ transition: 'auto', ops: [{ op: 'voter', id: raftId }] });
        });
      } catch (error) {
        if (signal.aborted) return;
        log.debug('the promotion of a new manager has to wait', { raftId, reason: messageOf(error) });
        await sleep(clock, retryMs, signal).catch(() => {});
      }
    }
  }

  async #run<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await this.#queue.run(work);
    } catch (error) {
      throw fromRaft(error);
    }
  }

  #assertLeader(): void {
    if (!this.#options.isLeader()) throw new ClusterError('unavailable', noLeaderMessage);
  }

  async #remove(nodeId: string): Promise<void> {
    const { members, node, self } = this.#options;
    const member = members.byNodeId(nodeId);
    if (member === undefined) return;
    const isReachable = (id: number) => id === self.raftId || node().isReachable(id);
    if (!keepsQuorum(members.conf, member.raftId, isReachable))
      throw new ClusterError('failed_precondition', quorumLossMessage);
    await this.#change({ transition: 'auto', ops: [{ op: 'remove', id: member.raftId }] });
  }

  /**
   * Takes the next Raft id. The counter is in the store's cluster object, so no leader assigns an
   * id twice.
   */
  async #newRaftId(): Promise<number> {
    const { members, store } = this.#options;
    const known = Math.max(...members.list().map((member) => member.raftId));
    return attributed(store, 'roles').transact((tx) => {
      const cluster = tx.cluster();
      if (cluster === undefined) throw new ClusterError('unavailable', 'the cluster is not set up yet');
      const raftId = Math.max(cluster.nextRaftId, known + 1);
      tx.update('cluster', { ...cluster, nextRaftId: raftId + 1 });
      return raftId;
    });
  }

  /**
   * Proposes a membership change. Raft accepts one such change at a time, so this waits for a
   * pending change of an earlier leader.
   */
  async #change(change: ConfChange): Promise<ConfState> {
    const { clock, node, signal } = this.#options;
    for (let attempt = 1; ; attempt++) {
      try {
        return await node().changeMembers(change);
      } catch (error) {
        if (!isConfPending(error) || attempt >= triesMax) throw error;
        await sleep(clock, retryMs, signal);
      }
    }
  }
}
