/**
 * The leader's view of one peer, as in etcd. Always: match < next.
 * - probe: one append at a time, until the leader knows where the logs meet.
 * - replicate: appends are streamed, and `next` runs ahead of `match`.
 * - snapshot: nothing is sent until the snapshot has arrived or failed.
 */
import { must } from './errors.ts';
import { Inflights } from './inflights.ts';
import type { CoreLimits, Index, NodeId } from './types.ts';

export class Progress {
  readonly id: NodeId;
  /**
   * Index of the membership entry that added the peer. Answers to an earlier membership carry
   * another epoch.
   */
  readonly epoch: Index;
  /** Empty except in state `replicate`. */
  readonly inflights: Inflights;
  /** The peer has this entry, and all before it, on disk. */
  match = 0;
  /** The next entry to send. */
  next: Index;
  state: 'probe' | 'replicate' | 'snapshot' = 'probe';
  /** Index of the snapshot in transfer, in state `snapshot` only. */
  pendingSnapshot = 0;
  /** The peer has answered since the last quorum check. */
  recentlyActive = false;
  learner = false;
  /**
   * While this is set, the leader sends no appends. It is cleared when the peer answers an append
   * or a heartbeat.
   */
  paused = false;
  /** The highest commit index that this peer was sent. */
  sentCommit = 0;

  constructor(id: NodeId, epoch: Index, options: { readonly next: Index; readonly limits: CoreLimits }) {
    this.id = id;
    this.epoch = epoch;
    this.next = options.next;
    this.inflights = new Inflights(options.limits.maxInflightMessages, options.limits.maxInflightBytes);
  }

  /** Forgets the peer's progress, because a new leader knows nothing about its peers. */
  reset(lastIndex: Index): void {
    this.#enter('probe');
    this.match = 0;
    this.next = lastIndex + 1;
    this.recentlyActive = false;
    this.sentCommit = 0;
  }

  get blocked(): boolean {
    return this.state === 'snapshot' || this.paused;
  }

  becomeProbe(): void {
    const beyondSnapshot = this.state === 'snapshot' ? this.pendingSnapshot + 1 : 0;
    this.#enter('probe');
    this.#sendAgainFrom(Math.max(this.match + 1, beyondSnapshot));
  }

  becomeReplicate(): void {
    this.#enter('replicate');
    this.next = this.match + 1;
  }

  becomeSnapshot(index: Index): void {
    must(index > this.match, `snapshot ${index} sent to node ${this.id}, which has ${this.match}`);
    this.#enter('snapshot');
    this.pendingSnapshot = index;
    this.next = index + 1;
    this.sentCommit = index;
  }

  /** Records that an append was sent with `count` entries from `next` on. */
  sent(count: number, bytes: number): void {
    must(this.state !== 'snapshot', `append sent to node ${this.id} during snapshot ${this.pendingSnapshot}`);
    if (this.state === 'probe') {
      this.paused = count > 0;
      return;
    }
    if (count > 0) {
      this.next += count;
      this.inflights.add(this.next - 1, bytes);
    }
    this.paused = this.inflights.full();
  }

  /**
   * Records that the peer has the entries up to `index`. Returns false if it had acknowledged
   * `index` before.
   */
  acked(index: Index): boolean {
    if (index <= this.match) return false;
    this.match = index;
    this.next = Math.max(this.next, index + 1);
    this.paused = false;
    return true;
  }

  /**
   * Handles the rejection of the append that follows index `rejected`. Returns false if the
   * rejection is stale.
   */
  refused(rejected: Index, hint: Index): boolean {
    if (this.state === 'replicate' && rejected > this.match) {
      this.becomeProbe();
      return true;
    }
    if (this.state !== 'probe' || rejected !== this.next - 1) return false;
    this.#sendAgainFrom(Math.max(Math.min(rejected, hint + 1), this.match + 1));
    this.paused = false;
    return true;
  }

  #sendAgainFrom(next: Index): void {
    this.next = next;
    this.sentCommit = Math.min(this.sentCommit, next - 1);
  }

  #enter(state: Progress['state']): void {
    this.state = state;
    this.paused = false;
    this.pendingSnapshot = 0;
    this.inflights.reset();
  }
}
