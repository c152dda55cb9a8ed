/**
 * The way from this manager to the leader, which every call takes. It makes an election a pause:
 * a call waits for a leader, and goes to none that is gone. See design/store.md.
 */

import { abortable } from '../lib/abortable.ts';
import { type Clock, deadline, sleep } from '../lib/clock.ts';
import { ClusterError, isKind, outcomeUnknown } from '../lib/errors.ts';
import { Signal } from '../lib/signal.ts';
import type { ClusterView } from '../model/view.ts';
import type { Dialer, Peer } from '../rpc/port.ts';
import { getHostname } from '../tasks/name.ts';
import { type Consensus, explainNoLeader, type Leader, noLeaderMessage } from './consensus.ts';
import { explainLostLeader, type RepeatRule } from './repeat-rules.ts';

export interface LeaderLinkOptions {
  readonly nodeId: string;
  readonly view: ClusterView;
  readonly consensus: Consensus;
  readonly dialer: Dialer;
  readonly clock: Clock;
}

/** One call, in both of its forms. */
export interface LeaderCall<T> {
  readonly rule: RepeatRule;
  /** Makes the call if this manager leads. */
  readonly local: () => Promise<T>;
  readonly remote: (leader: Peer) => Promise<T>;
}

/** How long this manager may lack a leader before calls stop waiting for one. */
const electionLimitMs = 10_000;
/** How long a call is tried: a leader's loss takes seconds to show before the election begins. */
const callLimitMs = electionLimitMs + 5_000;
const retryMs = 50;
/**
 * How long an answer proves that the leader is there. No command starts in this time, so a call
 * that follows so closely belongs to one that is under way.
 */
const proofMs = 10;
/** How long a replaced leader may still answer, as it does when it has handed over. */
const lastAnswerMs = 1_000;

export class LeaderLink {
  readonly #options: LeaderLinkOptions;
  readonly #startedAt: number;
  readonly #changed = new Signal();
  readonly #unsubscribe: () => void;
  #isClosed = false;
  #seenAt: number | undefined;
  /** The last leader that was known. Its `replaced` aborts when another one is. */
  #last = { addr: '', replaced: new AbortController(), answeredAt: Number.NEGATIVE_INFINITY };
  #peer: Peer | undefined;

  constructor(options: LeaderLinkOptions) {
    const { consensus, clock } = options;
    this.#options = options;
    this.#startedAt = clock.monotonic();
    let known = consensus.leader();
    this.#unsubscribe = consensus.onLeadership((_, leader) => {
      if (known !== undefined || leader !== undefined) this.#seenAt = clock.monotonic();
      known = leader;
      if (leader !== undefined) this.#follow(leader);
      this.#changed.notify();
    });
  }

  close(): void {
    this.#isClosed = true;
    this.#changed.notify();
    this.#unsubscribe();
    this.#hangUp();
  }

  /** When a leader was last gained or lost, in monotonic ms. Undefined if none ever was known. */
  get seenAt(): number | undefined {
    return this.#seenAt;
  }

  /** Returns how long this manager has lacked a leader: infinite if it never had one. */
  measureLeaderlessMs(): number {
    const { consensus, clock } = this.#options;
    return consensus.leader() === undefined ? clock.monotonic() - (this.#seenAt ?? Number.NEGATIVE_INFINITY) : 0;
  }

  explainNoLeader(): string {
    const { nodeId, view, consensus } = this.#options;
    if (consensus.leader() !== undefined) return noLeaderMessage;
    return explainNoLeader(view.get('node', nodeId)?.spec.Role, this.measureLeaderlessMs());
  }

  /**
   * Resolves when a leader is known, or when this manager has lacked one for ten seconds. Returns
   * undefined if either is so already.
   */
  awaitElection(): Promise<void> | undefined {
    const { consensus, clock } = this.#options;
    const isOver = (): boolean => this.#isClosed || consensus.leader() !== undefined;
    if (isOver()) return undefined;
    const leftMs = (this.#seenAt ?? this.#startedAt) + electionLimitMs - clock.monotonic();
    if (leftMs <= 0) return undefined;
    const late = new AbortController();
    const cancel = clock.timer(leftMs, () => late.abort());
    return this.#changed.until(isOver, late.signal).then(cancel, cancel);
  }

  /**
   * Has the leader carry out the call. Errors: the call's own; `unavailable` if no leader has done
   * anything; `deadline` if the leader was lost in the middle of a write.
   */
  async send<T>(call: LeaderCall<T>): Promise<T> {
    const { nodeId, view, consensus, clock } = this.#options;
    const end = clock.monotonic() + callLimitMs;
    /** The name of a leader that may have carried out the call. */
    let lost: string | undefined;
    let failure: unknown;
    do {
      const election = this.awaitElection();
      if (election !== undefined) await election;
      const leader = consensus.leader();
      if (leader === undefined || this.#isClosed) break;
      try {
        return await (leader.nodeId === nodeId ? call.local() : this.#forward(leader, call.remote));
      } catch (error) {
        failure = error;
        if (isKind(error, 'deadline')) {
          lost = getHostname(view, leader.nodeId);
          const isRepeated = call.rule === 'create' || (call.rule === 'read' && isLost(error));
          if (!isRepeated) break;
        } else if (!isKind(error, 'unavailable')) throw error;
      }
      await sleep(clock, retryMs);
    } while (clock.monotonic() < end);
    throw this.#explainFailure(failure, call.rule, lost);
  }

  #explainFailure(cause: unknown, rule: RepeatRule, lost: string | undefined): ClusterError {
    const { consensus } = this.#options;
    // The leader has said itself what took too long, such as its disk or a node.
    if (isKind(cause, 'deadline') && !isLost(cause)) return cause;
    const reason = consensus.health.problem() || this.explainNoLeader();
    const isWell = consensus.leader() !== undefined && consensus.health.problem() === '';
    if (lost === undefined || (rule === 'read' && !isWell)) return new ClusterError('unavailable', reason, { cause });
    const text = explainLostLeader(lost, rule);
    return outcomeUnknown(isWell ? text : `${reason}\n${text}`, cause);
  }

  /**
   * Sends the call once the leader has shown that it is there. A host that is off closes no
   * connection, and a write that is sent to it ends in doubt. An overdue heartbeat would show the
   * loss too late, since a command starts in less than their period.
   */
  async #forward<T>(leader: Leader, remote: LeaderCall<T>['remote']): Promise<T> {
    const { consensus, clock } = this.#options;
    this.#follow(leader);
    const last = this.#last;
    const { signal } = last.replaced;
    if (clock.monotonic() - last.answeredAt > proofMs) await abortable(consensus.readBarrier(), signal);
    signal.throwIfAborted();
    const answer = this.#callPeer(leader, remote);
    const result = await abortable(answer, signal).catch(() =>
      deadline(clock, lastAnswerMs, answer, () => outcomeUnknown('the leader was replaced')),
    );
    last.answeredAt = clock.monotonic();
    return result;
  }

  async #callPeer<T>(leader: Leader, remote: LeaderCall<T>['remote']): Promise<T> {
    const isReused = this.#peer !== undefined;
    const peer = (this.#peer ??= this.#options.dialer.dial(leader.addr));
    try {
      return await remote(peer);
    } catch (error) {
      // A reused connection reconnects with its original certificate, which may have expired.
      const isExpired = isReused && isKind(error, 'unauthenticated');
      // After a retryable error the connection may be half-open.
      if (this.#peer === peer && (isExpired || (error instanceof ClusterError && error.retryable))) this.#hangUp();
      if (!isExpired) throw error;
      if (this.#last.addr !== leader.addr) throw new ClusterError('unavailable', noLeaderMessage, { cause: error });
      return remote((this.#peer ??= this.#options.dialer.dial(leader.addr)));
    }
  }

  /** Forgets the earlier leader and its connection, if `leader` is another one. */
  #follow({ addr }: Leader): void {
    if (this.#last.addr === addr) return;
    this.#last.replaced.abort(new ClusterError('unavailable', noLeaderMessage));
    this.#last = { addr, replaced: new AbortController(), answeredAt: Number.NEGATIVE_INFINITY };
    this.#hangUp();
  }

  #hangUp(): void {
    this.#peer?.close();
    this.#peer = undefined;
  }
}

function isLost({ details }: ClusterError): boolean {
  return details.code === 'outcome_unknown';
}
