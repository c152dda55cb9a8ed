/**
 * The configuration in force, the progress of its members, and the votes of the current campaign.
 */
import { members, normalConf } from './confchange.ts';
import { Progress } from './progress.ts';
import type { VoteResult } from './quorum.ts';
import { allVoters, jointIndex, jointVote } from './quorum.ts';
import type { ConfState, CoreLimits, Index, NodeId } from './types.ts';

export class Tracker {
  readonly #limits: CoreLimits;
  #conf: ConfState;
  /** The progress of each member of `#conf`, ascending by id. */
  #progress = new Map<NodeId, Progress>();
  /**
   * The answers in the current campaign. Any node's answer is kept, but only those of voters count.
   */
  #votes = new Map<NodeId, boolean>();

  constructor(conf: ConfState, limits: CoreLimits, at: { readonly epoch: Index; readonly lastIndex: Index }) {
    this.#limits = limits;
    this.#conf = conf;
    this.setConf(conf, at);
  }

  get conf(): ConfState {
    return this.#conf;
  }

  /** The progress of all members, ascending by id. */
  get progress(): readonly Progress[] {
    return [...this.#progress.values()];
  }

  get(id: NodeId): Progress | undefined {
    return this.#progress.get(id);
  }

  voters(): readonly NodeId[] {
    return allVoters(this.#conf);
  }

  isVoter(id: NodeId): boolean {
    return this.#conf.voters.includes(id) || this.#conf.outgoing.includes(id);
  }

  /**
   * Puts a configuration in force. Members that stay keep their progress, and new members count as
   * active until the next quorum check.
   */
  setConf(conf: ConfState, { epoch, lastIndex }: { readonly epoch: Index; readonly lastIndex: Index }): void {
    this.#conf = normalConf(conf);
    const before = this.#progress;
    this.#progress = new Map();
    for (const id of members(this.#conf)) {
      let progress = before.get(id);
      if (progress === undefined) {
        progress = new Progress(id, epoch, { next: Math.max(lastIndex, 1), limits: this.#limits });
        progress.recentlyActive = true;
      }
      progress.learner = this.#conf.learners.includes(id);
      this.#progress.set(id, progress);
    }
  }

  /** Returns the highest index that a quorum has on disk. */
  committed(): Index {
    return jointIndex(this.#conf, (id) => this.#progress.get(id)?.match);
  }

  quorumActive(): boolean {
    return jointVote(this.#conf, (id) => this.#progress.get(id)?.recentlyActive ?? false) === 'won';
  }

  /** Returns the highest number that a quorum has acknowledged. */
  quorumOf(acked: (id: NodeId) => number | undefined): number {
    return jointIndex(this.#conf, acked);
  }

  resetVotes(): void {
    this.#votes = new Map();
  }

  /** Records a peer's vote. Only its first answer counts. */
  recordVote(id: NodeId, granted: boolean): void {
    if (!this.#votes.has(id)) this.#votes.set(id, granted);
  }

  tally(): VoteResult {
    return jointVote(this.#conf, (id) => this.#votes.get(id));
  }
}
