/**
 * The errors that callers of RaftNode get. They tell whether an entry may still be committed: -
 * NotLeaderError, ProposalDropped, Superseded, NodeClosed: no, never. Proposing it again is safe. -
 * OutcomeUnknown: yes. It may already be committed. When a failure stops the node, `onFault` is
 * called with a RaftFault, and callers get NodeClosed or OutcomeUnknown with that fault as their
 * cause.
 */
import { RaftFault } from '../core/errors.ts';
import type { DropReason, EntryId, NodeId } from '../core/types.ts';

/** This node does not lead. `leader` is 0 when it knows none. The entry is not committed. */
export class NotLeaderError extends Error {
  override readonly name = 'NotLeaderError';
  readonly leader: NodeId | 0;

  constructor(leader: NodeId | 0) {
    super(leader === 0 ? 'Cannot propose: no leader is known' : `Cannot propose: the leader is node ${leader}`);
    this.leader = leader;
  }
}

/** Why a proposal will never be committed. */
export type Dropped = Exclude<DropReason, 'no-leader' | 'not-leader'> | 'superseded' | 'queue-full';

/** The proposal will never be committed. Proposing it again is safe. */
export class ProposalDropped extends Error {
  override readonly name: string = 'ProposalDropped';
  readonly reason: Dropped;

  constructor(reason: Dropped, message = `Proposal was dropped: ${reason}`) {
    super(message);
    this.reason = reason;
  }
}

/** Another leader's entry was committed at the index of the proposal, so the proposal is lost. */
export class Superseded extends ProposalDropped {
  override readonly name = 'Superseded';
  readonly at: EntryId;

  constructor(at: EntryId) {
    super('superseded', `Proposal was superseded: entry ${at.index} is not the one of term ${at.term}`);
    this.at = at;
  }
}

/** The proposal may or may not be committed, now or later. */
export class OutcomeUnknown extends Error {
  override readonly name = 'OutcomeUnknown';
  readonly at: EntryId | undefined;

  constructor(at: EntryId | undefined, options?: ErrorOptions) {
    super(`Outcome is unknown${at === undefined ? '' : `: entry ${at.index} of term ${at.term}`}`, options);
    this.at = at;
  }
}

/** The other node did not take over in time. A late message may still make it take over. */
export class TransferFailed extends Error {
  override readonly name = 'TransferFailed';

  constructor() {
    super('Cannot transfer leadership: the other node did not take over in time');
  }
}

/** The node is closed, or a failure has stopped it (`cause`). The request was not begun. */
export class NodeClosed extends Error {
  override readonly name = 'NodeClosed';

  constructor(options?: ErrorOptions) {
    super('Raft node is closed', options);
  }
}

/** The disk failed and the node stopped. Only a restart shows what a failed write left behind. */
export class StorageFault extends RaftFault {
  override readonly name = 'StorageFault';
}

/** Wraps any failure as the fault that stops the node, and keeps its message. */
export function faultOf(error: unknown): RaftFault {
  if (error instanceof RaftFault) return error;
  return new RaftFault(error instanceof Error ? error.message : 'raft node broke', { cause: error });
}

/** Wraps a failure of the disk as the fault that stops the node. */
export function storageFault(error: unknown): RaftFault {
  if (error instanceof RaftFault) return error;
  return new StorageFault(error instanceof Error ? error.message : 'storage broke', { cause: error });
}

/** Converts the core's reason for a drop to the error that callers get. */
export function dropError(reason: DropReason, leader: NodeId | 0): NotLeaderError | ProposalDropped {
  return reason === 'no-leader' || reason === 'not-leader' ? new NotLeaderError(leader) : new ProposalDropped(reason);
}
