/**
 * Contract between the store and everything that writes: typed transactions over the ClusterView,
 * proposed to Raft. Loops, dispatcher and control API depend on these types only.
 */
import type { Origin } from '../../model/messages/event.ts';
import type { TableName, Tables } from '../../model/objects.ts';
import type { Change, ChangeEvent, ClusterView } from '../../model/view.ts';

/** An object without its meta: the store stamps version and times. */
export type Draft<T extends TableName> = Omit<Tables[T], 'meta'>;

/**
 * A write transaction: reads see the committed state plus the transaction's own writes; writes are
 * collected.
 * Runs synchronously; throw to abandon. Reading an object through `update`/`remove` fixes the
 * version it expects.
 */
export interface Transaction extends ClusterView {
  /**
   * The leader's wall time for this transaction, in ms. All timestamps of the transaction have this
   * value.
   */
  readonly now: number;
  create<T extends TableName>(table: T, draft: Draft<T>): void;
  update<T extends TableName>(table: T, draft: Draft<T>): void;
  /** Removes the object. Does nothing when the object is gone. */
  remove(table: TableName, id: string): void;
  /**
   * Returns the bytes of an entry with the objects that were written since the last call. Only for
   * a transaction that is never proposed.
   */
  measure(): number;
}

export interface CommitEvent {
  /** Raft index of the entry. */
  readonly version: number;
  readonly events: readonly ChangeEvent[];
  /** The leader's time of the entry, ms since the epoch. Absent: a snapshot was restored. */
  readonly at?: number;
  readonly origin?: Origin | undefined;
}

export interface Store {
  readonly view: ClusterView;
  /**
   * Runs `build`, proposes its changes as one atomic entry, resolves with its result once they are
   * applied here.
   * When another write got there first (a version differs at apply time), `build` runs again on the
   * new state, a few times. Nothing is proposed without changes or a record. Transactions are
   * pipelined: do not await one to start the next. Errors: what `build` throws; `unavailable` (not
   * leader, no quorum); `deadline` (outcome unknown); `conflict` (retries used up).
   */
  transact<R>(build: (tx: Transaction) => R, origin?: Origin): Promise<R>;
  /**
   * Works like many transactions with one item each, but packs the items into entries of bounded
   * size. Each item is built alone; an item that conflicts is retried alone. Resolves when all are
   * applied or refused, with how many were refused.
   */
  batch<I>(
    items: readonly I[],
    build: (tx: Transaction, item: I) => void,
    origin?: Origin,
  ): Promise<{ refused: number }>;
  /**
   * Calls `handle` after each commit, and with the difference after a snapshot was restored.
   * Handlers must defer any real work.
   */
  subscribe(handle: (commit: CommitEvent) => void): () => void;
  /** Encodes the whole state as it is now, for `restore` of another store. */
  snapshot(): AsyncIterable<Uint8Array>;
}

/**
 * Carries a list of changes through consensus. Resolves after the entry was applied to the local
 * store.
 */
export interface Proposer {
  /**
   * `applied: false`: every replica refused the entry. An expected version, a unique name or the
   * newest task of a slot did not match.
   */
  propose(
    changes: readonly Change[],
    now: number,
    origin?: Origin,
  ): Promise<{ readonly version: number; readonly applied: boolean }>;
}

/**
 * A leader-only part: started on election with a store it may write, stopped (and awaited) before
 * leadership is given up.
 */
export interface LeaderLoop {
  readonly name: string;
  start(): void;
  /** Resolves when the loop has stopped completely. Idempotent. */
  stop(): Promise<void>;
}
