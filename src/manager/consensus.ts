import type { Histogram } from '../lib/histogram.ts';
import type { RaftMemberInfo } from '../model/messages/control.ts';
import type { NodeRole } from '../model/spec.ts';

/**
 * SwarmKit's wording (manager/controlapi and daemon/cluster/errors.go say it to every Docker
 * client).
 */
export const noLeaderMessage = `The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online. "tscluster recover" shows which of them answer, and changes nothing.`;

const demotedMessage =
  'This node is not a swarm manager: it was demoted, and is becoming a worker. Please run this command on a manager node.';
/** A demoted manager stops within seconds. One that runs longer may lack a majority for that. */
const demotionMs = 60_000;

/**
 * Says why a manager knows no leader. A demoted one leaves the group before it stops, while the
 * others are well. `leaderlessMs` is infinite if it never knew one.
 */
export function explainNoLeader(desiredRole: NodeRole | undefined, leaderlessMs: number): string {
  return desiredRole === 'worker' && leaderlessMs <= demotionMs ? demotedMessage : noLeaderMessage;
}

/** What is wrong with a manager's own copy of the state. */
export interface ManagerHealth {
  /** With the step to take; empty when nothing is wrong. It begins with "manager NAME". */
  problem(): string;
  /** The problem keeps changes from this copy, so reads must not use it. */
  isOutdated(): boolean;
  onChange(handle: () => void): () => void;
}

export interface Leader {
  readonly nodeId: string;
  readonly addr: string;
}

/** What the manager needs of its Raft group; `raft/` implements it on raft-ts. */
export interface Consensus {
  readonly health: ManagerHealth;
  isLeader(): boolean;
  /** As far as this member knows; undefined during an election or behind a partition. */
  leader(): Leader | undefined;
  /**
   * Called on every change of leader or of this member's role. Handlers must defer any real work.
   */
  onLeadership(handle: (isLeader: boolean, leader: Leader | undefined) => void): () => void;
  /** Resolves once everything committed before the call is applied here. Errors: `unavailable`. */
  readBarrier(): Promise<void>;
  /** Resolves once the local store shows `version`. Errors: `deadline`. */
  waitApplied(version: number, limitMs: number): Promise<void>;
  /** On the leader: lets followers apply what is committed now, rather than a few ms later. */
  announceCommit(): void;
  members(): readonly RaftMemberInfo[];
  /** How long the changes took that this manager proposed as the leader. */
  readonly commitSeconds: Histogram;
  /** The last entry of this member's log, committed or not. */
  logEnd(): { readonly term: number; readonly index: number };
  addMember(nodeId: string, addr: string): Promise<{ raftId: number }>;
  /** Errors: `failed_precondition` when the quorum would be lost. */
  removeMember(nodeId: string): Promise<void>;
  transferLeadership(): Promise<void>;
}
