/**
 * The core as the package exports it: with the options and methods of its first release. These are
 * adapters on top of the core proper, which knows none of them.
 */
import { encodeConfChange, tryDecodeConfChange } from './confchange.ts';
import { must } from './errors.ts';
import { RaftCore as Core, inspect } from './raft.ts';
import { setLead } from './roles.ts';
import type * as Types from './types.ts';
import type { ConfChange, ConfState, DropReason, EntryId, Forward, Index, Message, NodeId } from './types.ts';
import { EntryKind } from './types.ts';

/** The settings of a core. They never change. */
export interface CoreConfig extends Types.CoreConfig {
  /** @deprecated A leader that is removed always steps down. */
  readonly stepDownOnRemoval?: boolean;
  /** @deprecated The core never holds a lease: use `readIndex`. */
  readonly leaseReads?: boolean;
  /** @deprecated Followers pass proposals on to the leader, and do not learn their outcome. */
  readonly forwardProposals?: boolean;
  /** @deprecated Entries are always handed out for applying after their write. */
  readonly appendBeforeApply?: boolean;
  /** @deprecated Has no effect. */
  readonly compat?: 'etcd-transcripts';
}

/** The host's pending work. */
export interface Ready extends Types.Ready {
  /** @deprecated Never set: there are no leases. */
  readonly round?: number;
  /** @deprecated Never set: there are no leases. */
  readonly confirmedRound?: number;
}

/**
 * The outcome of a proposal. `at` is the id of the batch's first entry. `forwarded` means that the
 * proposal is on its way to `leader`.
 */
export type Proposed =
  | { readonly ok: true; readonly at: EntryId }
  | { readonly ok: false; readonly reason: DropReason; readonly leader: NodeId | 0; readonly forwarded?: true };

/** The algorithm for one node. No method may be called from within another. */
export class RaftCore extends Core {
  readonly #config: CoreConfig;

  constructor(config: CoreConfig, log: Types.StableLog, from: Types.Recovered) {
    super(config, log, from);
    this.#config = config;
  }

  override step(message: Message): void {
    super.step(message);
    const s = inspect(this);
    if (message.type !== 'forward' || message.to !== s.id || s.tracker.get(message.from) === undefined) return;
    if (message.kind === EntryKind.Normal) return void super.propose(message.payloads);
    for (const change of message.payloads.map(tryDecodeConfChange)) if (change) super.proposeConfChange(change);
  }

  override propose(payloads: readonly Uint8Array[]): Proposed {
    return this.#forwardIfRefused(super.propose(payloads), () => ({ kind: EntryKind.Normal, payloads }));
  }

  override proposeConfChange(change: ConfChange): Proposed {
    const proposal = () => ({ kind: EntryKind.Config, payloads: [encodeConfChange(change)] });
    return this.#forwardIfRefused(super.proposeConfChange(change), proposal);
  }

  /**
   * Puts a committed membership change in force. With the deprecated `'skip'`, the host passes over
   * the change, which it must do on every node alike.
   */
  override applyConfChange(change: ConfChange | 'skip', at: EntryId): ConfState {
    if (change !== 'skip') return super.applyConfChange(change, at);
    const s = inspect(this);
    s.appliedConfIndex = Math.max(s.appliedConfIndex, at.index);
    return s.appliedConf;
  }

  /**
   * Hands the leadership to `to`. The deprecated `'best'` chooses, among the voters that answered
   * recently, the one with the longest log.
   */
  override transferLeadership(to: NodeId | 'best'): 'started' | DropReason {
    if (to !== 'best') return super.transferLeadership(to);
    const { id: self, tracker } = inspect(this);
    const [best] = tracker.progress
      .filter(({ id, match }) => id !== self && match > 0 && tracker.conf.voters.includes(id))
      .sort((a, b) => Number(b.recentlyActive) - Number(a.recentlyActive) || b.match - a.match);
    return super.transferLeadership(best?.id ?? 0);
  }

  override takeReady(): Ready {
    return super.takeReady();
  }

  /**
   * Makes a follower forget its leader, so that it votes at once when the leader is gone. Returns
   * false if nothing changed.
   * @deprecated
   */
  forgetLeader(): boolean {
    const s = inspect(this);
    if (s.role !== 'follower' || s.lead === 0 || this.#config.leaseReads === true) return false;
    setLead(s, 0);
    return true;
  }

  /**
   * Always returns 0, which means "no lease now", so that the host calls `readIndex`.
   * @deprecated
   */
  leaseIndex(): Index {
    return 0;
  }

  /**
   * Always false.
   * @deprecated Use `readIndex`.
   */
  leaseUsable(): boolean {
    return false;
  }

  #forwardIfRefused(result: Types.Proposed, proposal: () => Pick<Forward, 'kind' | 'payloads'>): Proposed {
    if (result.ok || result.reason !== 'not-leader' || this.#config.forwardProposals !== true) return result;
    const s = inspect(this);
    s.send({ type: 'forward', ...s.head(s.lead), ...proposal() });
    return { ...result, forwarded: true };
  }
}

/**
 * The work of a `SyncRaft` that has to be done before `advance`.
 * @deprecated
 */
export interface SyncReady extends Pick<Ready, 'state' | 'reads' | 'readsFailed' | 'round' | 'confirmedRound'> {
  readonly hardState?: Types.HardState;
  readonly snapshot?: Types.SnapshotMeta;
  readonly entries: readonly Types.Entry[];
  readonly mustSync: boolean;
  readonly committed: readonly Types.Entry[];
  readonly messages: readonly Message[];
}

/**
 * Gives out one Ready at a time. The host stores `hardState`,
 * `snapshot` and `entries`, then sends `messages`, applies `committed`, and calls `advance`.
 * @deprecated Use `RaftCore`.
 */
export class SyncRaft {
  /** The core, for every call except `takeReady`, `appended` and `applied`. */
  readonly core: RaftCore;
  #taken: Ready | undefined;

  constructor(config: Omit<CoreConfig, 'appendBeforeApply'>, log: Types.StableLog, from: Types.Recovered) {
    this.core = new RaftCore(config, log, from);
  }

  /** Whether there is pending work. Always false between `ready` and `advance`. */
  hasReady(): boolean {
    return this.#taken === undefined && this.core.hasReady();
  }

  /** Returns the pending work, which may be none. */
  ready(): SyncReady {
    must(this.#taken === undefined, 'ready was called before advance');
    this.#taken = this.core.takeReady();
    const { send, append, apply, ...rest } = this.#taken;
    return {
      ...rest,
      ...(append?.hardState && { hardState: append.hardState }),
      ...(append?.snapshot && { snapshot: append.snapshot }),
      entries: append?.entries ?? [],
      mustSync: append?.mustSync ?? false,
      committed: apply?.entries ?? [],
      messages: [...send, ...(append?.onDurable ?? [])],
    };
  }

  /** Reports that the work of the last Ready is done. */
  advance(): void {
    must(this.#taken !== undefined, 'advance was called without a Ready');
    const { append, apply } = this.#taken;
    this.#taken = undefined;
    if (append) this.core.appended(append);
    if (apply) this.core.applied(apply);
  }
}
