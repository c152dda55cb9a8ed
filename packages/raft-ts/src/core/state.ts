/**
 * Everything that one node knows, and the small steps that all parts of the algorithm share. Each
 * field says which file changes it. Only `raft.ts` shows the state to the host.
 */
import { normalConf } from './confchange.ts';
import { RaftLog } from './log.ts';
import { QueryList, ReadQueue } from './readindex.ts';
import { Tracker } from './tracker.ts';
import type {
  ConfState,
  CoreConfig,
  EntryId,
  HardState,
  Index,
  Message,
  NodeId,
  Recovered,
  Role,
  SnapshotMeta,
  StableLog,
  Term,
} from './types.ts';

/** An append task in flight, and the state that is durable once it completes. */
export interface AppendInProgress {
  readonly seq: number;
  /**
   * The term in which the task was made. In a later term, the task's completion proves nothing
   * about entries or the vote.
   */
  readonly term: Term;
  /** The end of the log. */
  readonly last: EntryId;
  readonly vote: NodeId | 0;
  readonly snapshot?: SnapshotMeta;
}

export class CoreState {
  readonly config: CoreConfig;
  readonly id: NodeId;
  readonly log: RaftLog;
  /** Has the configuration that is in force, which is that of the entry `confIndex`. */
  readonly tracker: Tracker;

  // Term and role; roles.ts changes them.

  /** Never decreases. */
  term: Term;
  /** Changes from 0 once per term (election.ts); 0 again only in a new term. */
  vote: NodeId | 0;
  role: Role = 'follower';
  /** The leader of `term`, 0 while unknown. Equals `id` exactly while `role` is leader. */
  lead: NodeId | 0 = 0;

  // Time in ticks; tick.ts counts.

  ticks = 0;
  /**
   * Ticks since the last message of a leader, the last vote or the last campaign; on a leader,
   * since the last quorum check.
   */
  electionElapsed = 0;
  heartbeatElapsed = 0;
  /** The value of `electionElapsed` at which this node campaigns. */
  electionTimeout = 0;

  // Membership; membership.ts changes it, follower.ts on a snapshot.

  /**
   * Index of the entry, or of the snapshot, whose configuration is in force. At least
   * `appliedConfIndex`.
   */
  confIndex: Index;
  /**
   * The configuration at `appliedConfIndex`, up to where the host has applied. A received snapshot
   * may be ahead of it.
   */
  appliedConf: ConfState;
  appliedConfIndex: Index;

  // Leader only; `reset` in roles.ts clears it with each change of role or term.

  /**
   * Index of the first entry of this leadership. Once it is committed, `log.commit` is up to date
   * [thesis §6.4].
   */
  startIndex: Index = 0;
  /** The leader accepts no membership change until this index is applied. */
  pendingConfIndex: Index = 0;
  /** Payload bytes of the entries of this leadership that are not applied yet. */
  uncommittedBytes = 0;
  /** The node that is to take over, 0 for none (membership.ts). */
  transferee: NodeId | 0 = 0;
  /** Makes `sendDue` in replication.ts send peers their missing entries, batched once per Ready. */
  appendsDue = false;
  heartbeatsDue = false;
  /** Reads that wait for a quorum (reads.ts). */
  reads = new ReadQueue();
  /** Number of the newest round of heartbeats that proves a read. Never decreases. */
  round = 0;

  /** On a follower, the reads for which it has asked the leader (reads.ts). */
  readonly queries: QueryList;

  // Output; `takeReady` in raft.ts hands it out.

  /** Messages that may leave at once. */
  messages: Message[] = [];
  /** Messages that may leave once everything that happened before them is durable. */
  messagesAfterAppend: Message[] = [];
  readsDone: { readonly token: number; readonly index: Index }[] = [];
  readsFailed: number[] = [];

  // Tasks that the host works on, oldest first; tasks.ts changes them.

  /** The hard state of the newest append task. */
  savedHardState: HardState;
  appendSeq = 0;
  appendsInProgress: AppendInProgress[] = [];
  applySeq = 0;
  appliesInProgress: { readonly seq: number; readonly last: Index; readonly bytes: number }[] = [];
  /** The sum of the bytes in `appliesInProgress`. */
  applyingBytes = 0;

  constructor(config: CoreConfig, stable: StableLog, from: Recovered) {
    this.config = config;
    this.id = config.id;
    this.log = new RaftLog(stable, { commit: from.hardState.commit, applied: from.applied });
    this.term = from.hardState.term;
    this.vote = from.hardState.vote;
    this.savedHardState = from.hardState;
    this.confIndex = from.applied;
    this.appliedConf = normalConf(from.conf);
    this.appliedConfIndex = from.applied;
    this.tracker = new Tracker(from.conf, config.limits, { epoch: from.applied, lastIndex: this.log.lastIndex });
    this.queries = new QueryList(config.random.uint32());
    this.redrawTimeout();
  }

  /**
   * Draws the election timeout between electionTicks + 1 and 2 × electionTicks. Peers refuse votes
   * for electionTicks after they heard from a leader, so a campaign before that would be in vain.
   */
  redrawTimeout(): void {
    const { electionTicks, random } = this.config;
    this.electionTimeout = electionTicks + 1 + (random.uint32() % electionTicks);
  }

  get hardState(): HardState {
    return { term: this.term, vote: this.vote, commit: this.log.commit };
  }

  send(message: Message): void {
    this.messages.push(message);
  }

  sendAfterAppend(message: Message): void {
    this.messagesAfterAppend.push(message);
  }

  /** Returns the head of a message to `to`, in our term. */
  head(to: NodeId): { readonly from: NodeId; readonly to: NodeId; readonly term: Term } {
    return { from: this.id, to, term: this.term };
  }

  trace(kind: string, detail: Readonly<Record<string, unknown>> = {}): void {
    this.config.trace?.({ node: this.id, term: this.term, kind, detail });
  }
}
