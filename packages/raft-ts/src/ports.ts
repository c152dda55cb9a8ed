/**
 * The driver's ports. Each has a real implementation (`wal/`, `transport/grpc/`) and one for the
 * simulation (`sim/`). Both pass the same contract suite.
 */
import type { ConfState, Entry, HardState, Index, Message, NodeId, RandomSource, SnapshotMeta } from './core/types.ts';

/** What one Ready adds to the log. With `sync` false, its loss in a crash does no harm. */
export interface LogBatch {
  readonly hardState?: HardState;
  readonly entries: readonly Entry[];
  /** The log now starts after this snapshot. */
  readonly snapshot?: SnapshotMeta;
  readonly sync: boolean;
}

/** The contents of a log when it was opened. */
export interface OpenedLog {
  readonly hardState: HardState;
  /** The newest durable snapshot, if any; `entries` follow it without a gap. */
  readonly snapshot?: SnapshotMeta;
  readonly entries: readonly Entry[];
  /**
   * Entries before the end of the snapshot that are still on disk, for followers that lag. They are
   * consecutive, and the last one is the snapshot's last entry. There may be more than `compact`
   * was asked to keep.
   */
  readonly retained?: readonly Entry[];
}

/**
 * The durable log. A batch is atomic, and batches become durable in the order in which they came.
 * Any rejection stops the node.
 */
export interface LogStore {
  open(): Promise<OpenedLog>;
  append(batch: LogBatch): Promise<void>;
  /**
   * Lets the store drop the entries up to and including `upTo`, because a durable snapshot covers
   * them.
   */
  compact(upTo: Index): Promise<void>;
  close(): Promise<void>;
}

/** A snapshot being received. */
export interface SnapshotSink {
  /**
   * Payload bytes that an earlier, interrupted transfer of the same snapshot left. They are durable
   * and verified, and the next write continues after them. Default: 0.
   */
  readonly offset?: number;
  /**
   * CRC-32C of the first `offset` bytes. With this checksum the receiver checks the whole payload,
   * and without it only the remaining bytes.
   */
  readonly checksum?: number;
  /**
   * Writes a chunk, and resolves when the sink is ready for the next chunk. This is the receiver's
   * back-pressure.
   */
  write(chunk: Uint8Array): Promise<void>;
  /** Makes the snapshot durable. Returns its meta with the local id. */
  commit(): Promise<SnapshotMeta>;
  /** Ends the transfer. A resumable sink keeps what is durable for the next transfer. */
  abort(): Promise<void>;
}

/** How to receive a snapshot. */
export interface ReceiveOptions {
  /**
   * Continues an interrupted transfer of the same snapshot. Without this option, the bytes that
   * such a transfer left are removed.
   */
  readonly resume?: boolean;
}

/** Durable snapshots. Any rejection stops the node, except `SnapshotMismatch` (see raft-ts/wal). */
export interface SnapshotStore {
  /** Writes a snapshot durably, with checksums. Returns its meta with its id. */
  create(meta: Omit<SnapshotMeta, 'id'>, chunks: AsyncIterable<Uint8Array>): Promise<SnapshotMeta>;
  open(id: string): Promise<{ readonly meta: SnapshotMeta; readonly chunks: AsyncIterable<Uint8Array> }>;
  /**
   * Begins to receive a snapshot. `meta.id` is the sender's id. A store that can resume makes ids
   * from the content: snapshots with the same id, term and index have the same bytes.
   */
  receive(meta: SnapshotMeta, options?: ReceiveOptions): Promise<SnapshotSink>;
  /** Removes all but the newest `keep` snapshots, but never `pinned`, to which the log refers. */
  prune(keep: number, pinned?: string): Promise<void>;
}

/** Encrypts what goes to the disk. It must keep no state between records. */
export interface Sealer {
  seal(plain: Uint8Array): Uint8Array;
  /** Decrypts a record. Throws for bytes that no known key has sealed. */
  open(sealed: Uint8Array): Uint8Array;
}

/**
 * The replicated state. Every node applies the same entries in the same order, so all must come to
 * the same state.
 */
export interface StateMachine<Result = unknown> {
  /**
   * Applies the entries, which must be deterministic, and returns the results in their order. An
   * error stops the node.
   */
  apply(entries: readonly Entry[]): readonly Result[];
  /**
   * Captures the state after the last applied entry. This must be cheap; reading `chunks` may
   * serialise it.
   */
  snapshot(): AsyncIterable<Uint8Array>;
  /** Replaces the whole state. */
  restore(meta: SnapshotMeta, chunks: AsyncIterable<Uint8Array>): Promise<void>;
  /** Called when a membership change was applied. `context` comes from its proposer. */
  configured?(conf: ConfState, context: Uint8Array | undefined): void;
}

/** The payload of a snapshot being received. */
export interface IncomingSnapshot extends AsyncIterable<Uint8Array> {
  /**
   * Asks the sender to omit the first `offset` bytes, which are here already. Call it before the
   * first chunk is read. `checksum` is their CRC-32C. The method is absent where the transport
   * always sends everything.
   */
  resumeAt?(offset: number, checksum?: number): void;
}

/**
 * Messages between nodes. The transport may lose, delay, duplicate and reorder them, but not change
 * them.
 */
export interface Transport {
  /**
   * Sends messages, and never blocks. Beyond its limits the transport drops messages, and reports
   * the peer as unreachable.
   */
  send(to: NodeId, batch: readonly Message[]): void;
  /**
   * Sends a snapshot, no faster than the receiver stores it. Resolves when the receiver has stepped
   * its message. `chunks` is the whole payload; bytes that the receiver has are skipped. A transfer
   * that ends early must end its iteration too, as `for await` does, because that closes the file.
   */
  sendSnapshot(
    message: Message & { type: 'snapshot' },
    chunks: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
  ): Promise<void>;
  setPeers(peers: ReadonlyMap<NodeId, string>): void;
  onMessages(handle: (messages: readonly Message[]) => void): void;
  onUnreachable(handle: (id: NodeId) => void): void;
  onSnapshot(handle: (message: Message & { type: 'snapshot' }, chunks: IncomingSnapshot) => Promise<void>): void;
  close(): Promise<void>;
}

/** Clock, timers and random numbers, real or simulated. */
export interface Runtime {
  /** Returns the monotonic time in milliseconds. */
  now(): number;
  /** Calls `run` once after `delayMs`. The returned function cancels it. */
  setTimer(delayMs: number, run: () => void): () => void;
  /** Calls `run` after the current turn of the event loop. */
  defer(run: () => void): void;
  readonly random: RandomSource;
}
