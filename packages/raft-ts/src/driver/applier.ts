/**
 * The state machine's side of a node: applies committed entries in order, answers the callers that
 * proposed them, and restores a leader's snapshot.
 */
import { decodeConfChange } from '../core/confchange.ts';
import { must } from '../core/errors.ts';
import type { RaftCore } from '../core/raft.ts';
import type { ApplyTask, ConfChange, ConfState, Entry, EntryId, SnapshotMeta } from '../core/types.ts';
import { EntryKind } from '../core/types.ts';
import { OutcomeUnknown, ProposalDropped, storageFault } from './errors.ts';
import type { LoopHost } from './host.ts';
import type { Metrics } from './metrics.ts';
import type { Settings } from './options.ts';
import type { Outcome, Waiter } from './pending.ts';
import { PendingEntries } from './pending.ts';
import type { SnapshotSize } from './snapshot-size.ts';

interface ApplierHost extends Pick<LoopHost, 'run' | 'fail'> {
  readonly metrics: Metrics;
  readonly snapshotSize: SnapshotSize;
  /** The state machine's last entry at startup. */
  readonly applied: EntryId;
  readonly conf: ConfState;
  /** Runs before a membership change is applied, since the change may remove a peer. */
  readonly beforeConfig: () => void;
  /** Whether a later snapshot is on disk, or on its way there. */
  readonly isSuperseded: (snapshot: SnapshotMeta) => boolean;
}

interface JointWaiter {
  readonly outcome: Outcome<ConfState>;
  readonly waiter: Waiter<Outcome<ConfState>>;
}

interface Range {
  readonly from: number;
  readonly to: number;
  readonly nowMs: number;
}

export class Applier<R> {
  readonly proposals: PendingEntries<R>;
  readonly confChanges: PendingEntries<ConfState>;
  /** Payload bytes applied since the node last began a snapshot. */
  bytesSinceSnapshot = 0;

  readonly #settings: Settings<R>;
  readonly #core: RaftCore;
  readonly #host: ApplierHost;
  readonly #queue: ApplyTask[] = [];
  /** How many entries of the first task an earlier turn has applied. */
  #done = 0;
  /**
   * Callers whose change is applied, and who wait until the group leaves the joint configuration.
   */
  #jointWaiters: JointWaiter[] = [];
  /** The number of snapshots that wait to be restored, or are being restored. */
  #restores = 0;
  #restored: Promise<void> = Promise.resolve();
  #applied: EntryId;
  #conf: ConfState;
  #closed = false;

  constructor(settings: Settings<R>, core: RaftCore, host: ApplierHost) {
    this.#settings = settings;
    this.#core = core;
    this.#host = host;
    this.proposals = new PendingEntries(host.metrics);
    this.confChanges = new PendingEntries(host.metrics);
    this.#applied = host.applied;
    this.#conf = host.conf;
  }

  /** The last entry in the state machine. */
  get applied(): EntryId {
    return this.#applied;
  }

  /** The configuration at `applied`. */
  get conf(): ConfState {
    return this.#conf;
  }

  get restoring(): boolean {
    return this.#restores > 0;
  }

  /** Whether `next` has anything to do. */
  get runnable(): boolean {
    return this.#queue.length > 0 && !this.restoring;
  }

  get tasks(): number {
    return this.#queue.length;
  }

  push(task: ApplyTask): void {
    this.#queue.push(task);
  }

  expire(nowMs: number): void {
    this.proposals.expire(nowMs);
    this.confChanges.expire(nowMs);
    if (this.#jointWaiters.length === 0) return;
    for (const { waiter } of this.#jointWaiters) {
      if (waiter.deadlineMs <= nowMs) waiter.reject(new OutcomeUnknown(waiter.at));
    }
    this.#jointWaiters = this.#jointWaiters.filter(({ waiter }) => !waiter.settled);
  }

  failAll(reason: Error): void {
    this.#closed = true;
    this.proposals.failAll(reason);
    this.confChanges.failAll(reason);
    for (const { waiter } of this.#jointWaiters) waiter.reject(new OutcomeUnknown(waiter.at, { cause: reason }));
    this.#jointWaiters = [];
  }

  /** Resolves when no snapshot is being read any more. */
  close(): Promise<void> {
    return this.#restored;
  }

  /** Replaces the state by the leader's snapshot. Apply tasks wait for it. */
  restore(snapshot: SnapshotMeta): void {
    this.#restores += 1;
    // Restores run one after the other, because the leader may install the next snapshot while this
    // one is being read.
    this.#restored = this.#restored
      .then(() => (this.#closed ? undefined : this.#restoreNow(snapshot)))
      .catch((error: unknown) => this.#host.fail(error));
  }

  async #restoreNow(snapshot: SnapshotMeta): Promise<void> {
    const { snapshots, machine, log } = this.#settings;
    const { chunks } = await snapshots.open(snapshot.id).catch(rethrow);
    await machine.restore(snapshot, this.#host.snapshotSize.measure(chunks));
    await log.compact(snapshot.index).catch(rethrow);
    // Several later ones may wait for their restore. The last of them removes the rest.
    if (!this.#host.isSuperseded(snapshot)) await snapshots.prune(1, snapshot.id).catch(rethrow);
    this.#host.run(() => {
      this.#restores -= 1;
      this.#applied = { term: snapshot.term, index: snapshot.index };
      this.#conf = snapshot.conf;
      this.bytesSinceSnapshot = 0;
      this.proposals.skippedTo(snapshot.index);
      this.confChanges.skippedTo(snapshot.index);
    });
  }

  /**
   * Applies the next entries, at most `maxApplyEntries`, so that messages and disk writes get their
   * turn in between. Returns false when there is nothing to apply.
   */
  next(nowMs: number): boolean {
    const task = this.#queue[0];
    if (task === undefined || this.restoring) return false;
    const { entries } = task;
    const end = Math.min(entries.length, this.#done + this.#settings.bounds.maxApplyEntries);
    this.#applyPiece(entries, { from: this.#done, to: end, nowMs });
    this.#host.metrics.entriesApplied += end - this.#done;
    this.#done = end;
    if (end < entries.length) return true;
    this.#queue.shift();
    this.#done = 0;
    this.bytesSinceSnapshot += task.bytes;
    this.#core.applied(task);
    return true;
  }

  #applyPiece(entries: readonly Entry[], { from, to, nowMs }: Range): void {
    let begin = from;
    for (let at = from; at < to; at++) {
      const entry = entries[at] as Entry;
      if (entry.kind !== EntryKind.Config && entry.data.length > 0) continue;
      this.#applyNormal(entries, { from: begin, to: at, nowMs });
      if (entry.kind === EntryKind.Config) this.#applyConfig(entry, nowMs);
      else this.#skip(entry);
      begin = at + 1;
    }
    this.#applyNormal(entries, { from: begin, to, nowMs });
  }

  #applyNormal(all: readonly Entry[], { from, to, nowMs }: Range): void {
    if (from === to) return;
    const entries = from === 0 && to === all.length ? all : all.slice(from, to);
    this.#mustBeNext(entries[0] as Entry);
    const results = this.#settings.machine.apply(entries);
    must(
      results.length === entries.length,
      `the state machine returned ${results.length} results for ${entries.length} entries`,
    );
    const hasWaiters = this.proposals.size > 0 || this.confChanges.size > 0;
    for (let i = 0; hasWaiters && i < entries.length; i++) {
      const entry = entries[i] as Entry;
      this.proposals.applied(entry, results[i] as R, { nowMs });
      this.confChanges.superseded(entry.index);
    }
    this.#advance(entries.at(-1) as Entry);
  }

  /** Skips a new leader's empty entry, which means nothing to the state machine. */
  #skip(entry: Entry): void {
    this.#mustBeNext(entry);
    this.proposals.superseded(entry.index);
    this.confChanges.superseded(entry.index);
    this.#advance(entry);
  }

  #applyConfig(entry: Entry, nowMs: number): void {
    this.#mustBeNext(entry);
    this.#host.beforeConfig();
    const change = decodeConfChange(entry.data);
    const conf = this.#core.applyConfChange(change, { term: entry.term, index: entry.index });
    this.#conf = conf;
    this.#advance(entry);
    this.proposals.superseded(entry.index);
    this.#settings.machine.configured?.(conf, change.context);
    const isLeaving = conf.autoLeave && conf.outgoing.length > 0;
    const waiting = this.#jointWaiters;
    if (!isLeaving) {
      this.#jointWaiters = [];
      for (const { waiter, outcome } of waiting) waiter.resolve({ at: outcome.at, result: conf });
    }
    this.confChanges.applied(entry, conf, {
      nowMs,
      answer: (waiter, outcome) => {
        if (!tookEffect(change, conf)) waiter.reject(new ProposalDropped('conf-invalid'));
        else if (isLeaving) waiting.push({ waiter, outcome });
        else waiter.resolve(outcome);
      },
    });
  }

  /** Asserts that every entry is applied once, in order. */
  #mustBeNext({ index }: EntryId): void {
    must(index === this.#applied.index + 1, `entry ${index} would be applied after entry ${this.#applied.index}`);
  }

  #advance({ term, index }: EntryId): void {
    this.#applied = { term, index };
  }
}

/**
 * Whether a membership change has taken effect. Every node ignores a change that does not fit the
 * configuration at its index, and its caller must then be told.
 */
function tookEffect(change: ConfChange, conf: ConfState): boolean {
  if (change.ops.length === 0) return conf.outgoing.length === 0;
  // The last operation on an id wins.
  const last = new Map(change.ops.map(({ op, id }) => [id, op]));
  return [...last].every(([id, op]) => {
    if (op === 'voter') return conf.voters.includes(id);
    if (op === 'learner') return conf.learners.includes(id) || conf.learnersNext.includes(id);
    return op === 'update' || !(conf.voters.includes(id) || conf.learners.includes(id));
  });
}

function rethrow(error: unknown): never {
  throw storageFault(error);
}
