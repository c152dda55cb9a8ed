/**
 * The cluster's state on one manager: typed tables in memory with indexes, watches and versions.
 * Reads are synchronous. A write is a transaction: its changes travel as one entry through a
 * Proposer.
 * Every replica applies the entry with the same check: it refuses a stale change everywhere alike.
 * It promises: equal entries in equal order make equal replicas, also through a snapshot; an entry
 * applies whole or not at all; the work of a commit does not grow with the tables; objects are
 * frozen.
 * It never makes ids, times or random draws while it applies an entry, reads no disk, and does not
 * know Raft.
 */

import { assert } from '../../lib/assert.ts';
import { outOfSequence } from '../../lib/errors.ts';
import { Listeners } from '../../lib/listeners.ts';
import { SerialQueue } from '../../lib/serial-queue.ts';
import type { Origin } from '../../model/messages/event.ts';
import type { TableName, Tables } from '../../model/objects.ts';
import { tableNames } from '../../model/objects.ts';
import type { Change, ChangeEvent, ClusterView } from '../../model/view.ts';
import { applyEntry, asDecoded } from './apply.ts';
import { Batch } from './batch.ts';
import type { DecodedEntry, Document } from './codec.ts';
import { decodeEntry, encodeEntry, Interner, malformed } from './codec.ts';
import { noteNewKinds } from './kinds.ts';
import { PendingReferences } from './pending-references.ts';
import type { CommitEvent, Proposer, Store, Transaction } from './port.ts';
import { capture, deserialise, serialise } from './snapshot.ts';
import { State } from './state.ts';
import { OpenTransaction } from './transaction.ts';

/** The most attempts of a transaction that keeps conflicting. */
const attemptsMax = 10;

export interface MemoryStoreOptions {
  /**
   * Null: changes apply at once, without consensus (tests). Absent: `setProposer` comes before the
   * first change.
   */
  readonly proposer?: Proposer | null;
  /** Wall time, ms; the leader's stamps come from here. */
  readonly now: () => number;
  /**
   * Gives each entry of a batch its own turn of the event loop. Absent: the entries follow each
   * other at once.
   */
  readonly defer?: (run: () => void) => void;
}

export class MemoryStore implements Store {
  readonly #state = new State();
  readonly #interner = new Interner();
  readonly #handlers = new Listeners<[commit: CommitEvent]>();
  /** Serialises the retries of conflicting transactions, so that they do not conflict again. */
  readonly #conflictRetries = new SerialQueue();
  readonly #pendingReferences = new PendingReferences();
  readonly #now: () => number;
  readonly #defer: MemoryStoreOptions['defer'];
  #proposer: Proposer;

  constructor(options: MemoryStoreOptions) {
    this.#now = options.now;
    this.#defer = options.defer;
    const { proposer = noProposer } = options;
    this.#proposer = proposer ?? localProposer(this);
  }

  get view(): ClusterView {
    return this.#state;
  }

  /** Sets the proposer after the construction, because the proposer needs the store first. */
  setProposer(proposer: Proposer): void {
    this.#proposer = proposer;
  }

  async transact<R>(build: (tx: Transaction) => R, origin?: Origin): Promise<R> {
    const first = await this.#attempt(build, origin);
    return first.applied ? first.result : this.#conflictRetries.run(() => this.#attemptAgain(build, origin));
  }

  async #attemptAgain<R>(build: (tx: Transaction) => R, origin?: Origin): Promise<R> {
    for (let attempt = 1; attempt < attemptsMax; attempt++) {
      const { applied, result } = await this.#attempt(build, origin);
      if (applied) return result;
    }
    throw outOfSequence();
  }

  async #attempt<R>(
    build: (tx: Transaction) => R,
    origin?: Origin,
  ): Promise<{ readonly applied: boolean; readonly result: R }> {
    const now = this.#now();
    const tx = new OpenTransaction(this.#state, now);
    const result = build(tx);
    const built = tx.changes();
    const changes = noteNewKinds(tx, built) ? tx.changes() : built;
    if (changes.length === 0 && origin?.record === undefined) return { applied: true, result };
    if (this.#pendingReferences.conflictsWith(changes)) {
      // Once an empty entry is applied, the next attempt sees what became of all earlier proposals.
      await this.#propose([], now);
      return { applied: false, result };
    }
    const { applied } = await this.#propose(changes, now, origin);
    return { applied, result };
  }

  async #propose(changes: readonly Change[], now: number, origin?: Origin): ReturnType<Proposer['propose']> {
    const proposal = this.#pendingReferences.add(changes);
    const outcome = await this.#proposer.propose(changes, now, origin);
    this.#pendingReferences.settle(proposal);
    return outcome;
  }

  batch<I>(
    items: readonly I[],
    build: (tx: Transaction, item: I) => void,
    origin?: Origin,
  ): Promise<{ refused: number }> {
    const port = {
      state: this.#state,
      now: this.#now,
      propose: (changes: readonly Change[], now: number) => this.#propose(changes, now, origin),
      transact: (alone: (tx: Transaction) => void) => this.transact(alone, origin),
      pause: () => this.#pause(),
    };
    return new Batch(port, items, build).run();
  }

  subscribe(handle: (commit: CommitEvent) => void): () => void {
    return this.#handlers.add(handle);
  }

  /**
   * Encodes `changes` as a log entry. Call it in the same turn in which the changes were made,
   * because updates are written as differences.
   */
  encode(changes: readonly Change[], now: number, origin?: Origin): Uint8Array {
    return encodeEntry(changes, now, this.#state, origin);
  }

  /** Applies one entry, committed at Raft index `version`. Throws when the entry cannot be read. */
  apply(version: number, entry: Uint8Array | { readonly changes: readonly Change[]; readonly now: number }): boolean {
    const decoded: DecodedEntry =
      entry instanceof Uint8Array
        ? decodeEntry(entry, this.#interner)
        : { now: entry.now, changes: asDecoded(entry.changes) };
    const events = applyEntry(this.#state, version, decoded);
    if (events === undefined) return false;
    this.#emit({ version, events, at: decoded.now, origin: decoded.origin });
    return true;
  }

  /** Captures the state now, and encodes it while it is read. `restore` returns `extra`. */
  snapshot(extra: Document = {}): AsyncGenerator<Uint8Array> {
    return serialise(capture(this.#state), extra);
  }

  /**
   * Replaces the state and emits the difference. On an error the old state stays. No entry may
   * apply meanwhile. `last`: the last entry that the snapshot may contain.
   */
  async restore(chunks: AsyncIterable<Uint8Array>, last = Number.POSITIVE_INFINITY): Promise<Document> {
    const { state, extra } = await deserialise(chunks, this.#interner);
    // The entries after `last` could not apply to a state that is already further.
    if (state.version > last) throw malformed(`a snapshot of version ${state.version} that ends with entry ${last}`);
    const events = difference(this.#state, state);
    const isNewer = state.version > this.#state.version;
    this.#state.adopt(state);
    if (isNewer || events.length > 0) this.#emit({ version: this.#state.version, events });
    return extra;
  }

  #pause(): Promise<void> | undefined {
    const defer = this.#defer;
    return defer === undefined ? undefined : new Promise((resolve) => defer(resolve));
  }

  #emit(commit: CommitEvent): void {
    this.#handlers.emit(commit);
  }
}

export function createStore(options: MemoryStoreOptions): MemoryStore {
  return new MemoryStore(options);
}

const noProposer: Proposer = {
  propose(changes) {
    assert(false, `${changes.length} changes came before Raft was open: no other replica would have them`);
  },
};

/**
 * Returns a proposer that applies entries at once. They become the same bytes as with Raft, but
 * need no consensus.
 */
function localProposer(store: MemoryStore): Proposer {
  let last = 0;
  return {
    async propose(changes, now, origin) {
      last = Math.max(last, store.view.version) + 1;
      return { version: last, applied: store.apply(last, store.encode(changes, now, origin)) };
    },
  };
}

/**
 * Lists the events that lead from one state to the other. Comparing versions is enough, because a
 * version is the index of the one entry that wrote the object.
 */
function difference(from: State, to: State): readonly ChangeEvent[] {
  return tableNames.flatMap((table) => tableDifference(table, from, to) as ChangeEvent[]);
}

function tableDifference<T extends TableName>(
  table: T,
  from: State,
  to: State,
): { table: T; before?: Tables[T]; after?: Tables[T] }[] {
  const events: { table: T; before?: Tables[T]; after?: Tables[T] }[] = [];
  for (const after of to.list(table)) {
    const before = from.get(table, after.id);
    if (before === undefined) events.push({ table, after });
    else if (before.meta.version !== after.meta.version) events.push({ table, before, after });
  }
  for (const before of from.list(table)) if (to.get(table, before.id) === undefined) events.push({ table, before });
  return events;
}
