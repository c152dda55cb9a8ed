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
/**
 * How long a demoted manager gives its demotion as the reason for having no leader. It stops within
 * seconds, unless the cluster lacks the majority that the demotion needs.
 */
const demotionMs = 60_000;

/**
 * Says why a manager knows no leader. A demoted manager leaves the Raft group before it stops, so
 * it knows no leader although the other managers are well. `leaderlessMs` is infinite if the
 * manager has never known a leader.
 */
export function explainNoLeader(desiredRole: NodeRole | undefined, leaderlessMs: number): string {
  return desiredRole === 'worker' && leaderlessMs <= demotionMs ? demotedMessage : noLeaderMessage;
}

/** What is wrong with a manager's own copy of the state. */
export interface ManagerHealth {
  /**
   * Describes the problem and the step to take, in a text that begins with "manager NAME". The text
   * is empty when nothing is wrong.
   */
  problem(): string;
  /**
   * Whether the problem keeps changes from reaching this copy, so that reads must not use the copy.
   */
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
  /**
   * Returns the leader that this member knows. Undefined during an election or behind a partition.
   */
  leader(): Leader | undefined;
  /**
   * Calls `handle` on every change of the leader or of this member's role. Handlers must defer any
   * real work.
   */
  onLeadership(handle: (isLeader: boolean, leader: Leader | undefined) => void): () => void;
  /** Resolves once everything committed before the call is applied here. Errors: `unavailable`. */
  readBarrier(): Promise<void>;
  /** Resolves once the local store shows `version`. Errors: `deadline`. */
  waitApplied(version: number, limitMs: number): Promise<void>;
  /**
   * Makes the leader tell its followers now what is committed, so that they apply it a few ms
   * sooner.
   */
  announceCommit(): void;
  members(): readonly RaftMemberInfo[];
  /** How long the changes took that this manager proposed as the leader. */
  readonly commitSeconds: Histogram;
  /** Returns the position of the last entry in this member's log, whether committed or not. */
  logEnd(): { readonly term: number; readonly index: number };
  addMember(nodeId: string, addr: string): Promise<{ raftId: number }>;
  /**
   * Removes the node from the Raft group. Errors: `failed_precondition` when the quorum would be
   * lost.
   */
  removeMember(nodeId: string): Promise<void>;
  transferLeadership(): Promise<void>;
}
