/**
 * Finds out that the group has removed this member while it was offline. A node that was demoted
 * and promoted again while its daemon was down comes back under an id that is no longer in use. A
 * member that knows no leader for a while asks the other managers whether it is still a member.
 * Only the leader's own answer counts; silence, errors and refusals change nothing. The answer also
 * has the address of a leader that joined after the end of this member's log.
 *
 * A member that has lost entries asks to be removed. It keeps its log until then: the leader
 * refuses while the others are no majority without it.
 */
import type { Cancel, Clock } from '../../lib/clock.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import type { Dialer } from '../../rpc/port.ts';
import type { RaftMember } from './member.ts';
import type { Member } from './members.ts';

export interface MembershipGuardOptions {
  readonly raft: Pick<
    RaftMember,
    'leader' | 'isVoter' | 'members' | 'learnAddresses' | 'onLeadership' | 'onRemoved' | 'health'
  >;
  readonly self: Member;
  /** The managers that are known before the log names them. */
  readonly members: readonly Member[];
  readonly dialer: Dialer;
  readonly clock: Clock;
  readonly log: Log;
  /** When this member's group began, see `Group`. Answers from older groups are ignored. */
  readonly recoveredAt: number;
  /**
   * Called once when this member's Raft id is no longer in use. The node can join again under a new
   * id. The group that has said so began at `recoveredAt`, and may be a later group.
   */
  readonly obsolete: (recoveredAt: number) => void;
}

/** How long a member is without a leader before it asks. This is longer than an election takes. */
const silenceMs = 3_000;
const againMs = 3_000;
const redirectsMax = 2;

/** The object form means "not a member", and identifies the group that answered. */
type Answer = 'member' | 'unknown' | { readonly recoveredAt: number };

export class MembershipGuard {
  readonly #options: MembershipGuardOptions;
  #timer: Cancel | undefined;
  #unsubscribe: readonly (() => void)[] = [];
  #running = false;
  #asking = false;
  #announced: readonly string[] = [];

  constructor(options: MembershipGuardOptions) {
    this.#options = options;
  }

  start(): void {
    const { raft } = this.#options;
    this.#running = true;
    this.#unsubscribe = [raft.onLeadership(() => this.#check()), raft.onRemoved(() => this.#askIn(0))];
    this.#check();
  }

  stop(): void {
    this.#running = false;
    this.#timer?.();
    this.#timer = undefined;
    for (const each of this.#unsubscribe) each();
    this.#unsubscribe = [];
  }

  /** Notes where a leader says the managers are. All that the log names may have been replaced. */
  learn(addrs: readonly string[]): void {
    if (addrs.length > 0) this.#announced = addrs;
  }

  #check(): void {
    if (this.#isUncertain()) {
      if (this.#timer === undefined && !this.#asking) this.#askIn(silenceMs);
    } else {
      this.#timer?.();
      this.#timer = undefined;
    }
  }

  #askIn(delayMs: number): void {
    if (!this.#running || this.#asking) return;
    this.#timer?.();
    this.#timer = this.#options.clock.timer(delayMs, () => {
      this.#timer = undefined;
      if (this.#isUncertain()) void this.#ask();
    });
  }

  /**
   * Whether this member has reason to doubt its membership: it knows no leader, or the local log
   * does not list it as a voter yet. A member that was removed before it became a voter may never
   * receive the entry of its removal, and keeps its last leader, since only voters time out.
   */
  #isUncertain(): boolean {
    const { raft } = this.#options;
    return raft.leader() === undefined || !raft.isVoter();
  }

  async #ask(): Promise<void> {
    const { log, self, obsolete } = this.#options;
    this.#asking = true;
    let answer: Answer = 'unknown';
    for (const addr of this.#others()) {
      answer = await this.#askOne(addr).catch((error) => {
        log.debug('asking whether this manager is still a member', { manager: addr, reason: messageOf(error) });
        return 'unknown';
      });
      if (answer !== 'unknown' || !this.#running) break;
    }
    this.#asking = false;
    if (!this.#running) return;
    if (typeof answer === 'object') {
      log.warn('the raft group has removed this manager, which joins again', { raftId: self.raftId });
      this.stop();
      return obsolete(answer.recoveredAt);
    }
    if (this.#isUncertain()) this.#askIn(againMs);
  }

  #others(): readonly string[] {
    const { raft, self, members } = this.#options;
    const all = [...raft.members(), ...members].map(({ addr }) => addr);
    return [...new Set([...this.#announced, ...all])].filter((addr) => addr !== self.addr);
  }

  async #askOne(first: string): Promise<Answer> {
    const { raft, dialer, self, recoveredAt } = this.#options;
    let addr = first;
    for (let redirects = 0; redirects <= redirectsMax; redirects++) {
      const peer = dialer.dial(addr);
      const answer = await peer.joinRaft({ addr: self.addr, raftId: self.raftId }).finally(() => peer.close());
      const { redirect, raftId, recoveredAt: theirs = 0 } = answer;
      if (theirs < recoveredAt) return 'unknown';
      if (redirect === undefined) {
        if (raftId !== self.raftId || theirs !== recoveredAt) return { recoveredAt: theirs };
        if (!this.#running) return 'member';
        raft.learnAddresses(answer.members);
        if (!raft.health.hasLostEntries) return 'member';
        const leader = dialer.dial(addr);
        await leader.leaveRaft({ nodeId: self.nodeId }).finally(() => leader.close());
        return { recoveredAt };
      }
      addr = redirect;
      if (addr === self.addr) break;
    }
    throw new ClusterError('unavailable', 'no manager leads');
  }
}
