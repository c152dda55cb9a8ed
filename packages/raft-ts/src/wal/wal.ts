/**
 * WalLogStore keeps the log in numbered segment files of one directory (layout: record.ts; rules:
 * docs/wal.md). Batches become durable in the order in which they came, each completely or not at
 * all. Opening the log removes a write that a crash tore, and refuses a log with damage. Nothing is
 * written after an error of the disk. While one write is in progress, further batches wait and
 * share the next one. A batch with only a commit index waits for the next write, since its loss
 * does no harm.
 */
import { must } from '../core/errors.ts';
import type { HardState, Index, SnapshotMeta } from '../core/types.ts';
import type { LogBatch, LogStore, OpenedLog, Sealer } from '../ports.ts';
import type { StoredBatch } from './batch.ts';
import { batchSize, encodeRecordBody, encodeSealedBody } from './batch.ts';
import type { FileSystem } from './file-system.ts';
import { nodeFileSystem } from './node-file-system.ts';
import { maxSegmentSize } from './record.ts';
import { Replay } from './replay.ts';
import type { Segment } from './segment-reader.ts';
import { SegmentReader } from './segment-reader.ts';
import { SegmentWriter, segmentNumbers, segmentPath, temporaries } from './segments.ts';

/**
 * The options of a `WalLogStore`. The directory must not be used by anything else. Sizes are in
 * bytes.
 */
export interface WalOptions {
  readonly directory: string;
  readonly fileSystem?: FileSystem;
  readonly sealer?: Sealer;
  /** A segment that reaches this size is closed and the next one begun. */
  readonly segmentBytes?: number;
  /**
   * The first segment grows by this many zeros at a time. Later ones get their full size in
   * advance.
   */
  readonly growBytes?: number;
}

interface Queued {
  readonly batch: StoredBatch;
  readonly size: number;
  readonly lazy: boolean;
  /** Set if the batch's write must begin a new segment. */
  readonly apart?: true;
  readonly resolve: () => void;
  readonly reject: (reason: unknown) => void;
}

const groupBytes = 16 << 20;

/** The same as `new WalLogStore(options)`. */
export function createWalLogStore(options: WalOptions): WalLogStore {
  return new WalLogStore(options);
}

/**
 * The log in segment files. `open` rejects with `LogCorrupt`, `SealBroken` or `DirectoryLocked`.
 */
export class WalLogStore implements LogStore {
  readonly #fs: FileSystem;
  readonly #directory: string;
  readonly #sealer: Sealer | undefined;
  readonly #writer: SegmentWriter;

  #unlock: (() => Promise<void>) | undefined;
  #segments: Segment[] = [];
  #hardState: HardState = { term: 0, vote: 0, commit: 0 };
  #snapshot: SnapshotMeta | undefined;

  #queue: Queued[] = [];
  #writing: Promise<void> | undefined;
  #compacting: Promise<void> = Promise.resolve();
  #fault: Error | undefined;
  #closed = false;

  constructor(options: WalOptions) {
    const { directory, fileSystem = nodeFileSystem, segmentBytes = 16 << 20, growBytes = 512 << 10 } = options;
    if (segmentBytes > maxSegmentSize / 2) {
      throw new RangeError(`Cannot open log: segments of ${String(segmentBytes)} bytes are too large`);
    }
    this.#fs = fileSystem;
    this.#directory = directory;
    this.#sealer = options.sealer;
    this.#writer = new SegmentWriter({ directory, fileSystem, segmentBytes, growBytes });
  }

  /**
   * Opens the log, and returns its contents. Rejects with DirectoryLocked, LogCorrupt, SealBroken,
   * or an error of the disk. The files are unchanged then.
   */
  async open(): Promise<OpenedLog> {
    if (this.#unlock !== undefined) throw new Error('Cannot open log: it is open already');
    await this.#fs.makeDirectory(this.#directory);
    this.#unlock = await this.#fs.lock(`${this.#directory}/lock`);
    try {
      return await this.#recover();
    } catch (error) {
      await this.#release();
      throw error;
    }
  }

  append(batch: LogBatch): Promise<void> {
    const refusal = this.#refusal();
    if (refusal !== undefined) return Promise.reject(refusal);
    const { hardState, snapshot, entries } = batch;
    if (!batch.sync && entries.length === 0 && snapshot === undefined) {
      if (hardState !== undefined) this.#keepForLater({ hardState, entries });
      return Promise.resolve();
    }
    return this.#enqueue(batch);
  }

  /**
   * Begins a new segment. Resolves with the highest index in the segments before it: a compaction
   * up to there removes them. This is for a host whose sealer has a new key.
   */
  async beginSegment(): Promise<Index> {
    const refusal = this.#refusal();
    if (refusal !== undefined) throw refusal;
    await this.#enqueue({ entries: [] }, true);
    return Math.max(0, ...this.#segments.slice(0, -1).map(({ maxIndex }) => maxIndex));
  }

  #enqueue(batch: StoredBatch, apart = false): Promise<void> {
    return new Promise((resolve, reject) => {
      const queued = { batch, size: batchSize(batch), lazy: false, resolve, reject };
      this.#queue.push(apart ? { ...queued, apart } : queued);
      this.#writing ??= this.#writeAll();
    });
  }

  async compact(upTo: Index): Promise<void> {
    const refusal = this.#refusal();
    if (refusal !== undefined) throw refusal;
    if (upTo > (this.#snapshot?.index ?? 0)) {
      throw new Error(`Cannot compact log to ${String(upTo)}: no durable snapshot covers it`);
    }
    const done = this.#compacting.then(() => this.#removeBelow(upTo));
    this.#compacting = done.catch((error: unknown) => this.#fail(error, []));
    await done;
  }

  /**
   * Writes the batches that have waited for the next write, and closes the log. A second call does
   * no harm.
   */
  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    await this.#writing;
    await this.#compacting;
    const rest = this.#queue;
    this.#queue = [];
    try {
      if (this.#fault === undefined && rest.length > 0) await this.#writeGroup(rest);
    } finally {
      await this.#release();
    }
  }

  #refusal(): Error | undefined {
    if (this.#fault !== undefined) return this.#fault;
    return this.#closed || !this.#writer.isOpen ? new Error('Cannot append to log: it is not open') : undefined;
  }

  async #release(): Promise<void> {
    const unlock = this.#unlock;
    this.#unlock = undefined;
    try {
      await this.#writer.close();
    } finally {
      await unlock?.();
    }
  }

  #keepForLater(batch: StoredBatch): void {
    if (this.#queue.at(-1)?.lazy) this.#queue.pop();
    this.#queue.push({ batch, size: batchSize(batch), lazy: true, resolve: () => {}, reject: () => {} });
  }

  // Writing.

  async #writeAll(): Promise<void> {
    // The writing begins one microtask later, so that the calls of one turn share a write.
    await Promise.resolve();
    while (this.#fault === undefined && this.#queue.some((queued) => !queued.lazy)) {
      const group = this.#takeGroup();
      try {
        await this.#writeGroup(group);
      } catch (error) {
        this.#fail(error, group);
        break;
      }
      for (const { resolve } of group) resolve();
    }
    this.#writing = undefined;
  }

  /**
   * Rejects all waiting batches, and refuses all further writes. After an error, the contents of
   * the file on disk are unknown.
   */
  #fail(error: unknown, group: readonly Queued[]): void {
    this.#fault ??= error instanceof Error ? error : new Error('log write broke', { cause: error });
    for (const { reject } of [...group, ...this.#queue]) reject(this.#fault);
    this.#queue = [];
  }

  #takeGroup(): Queued[] {
    let bytes = 0;
    let count = 0;
    for (const { size, apart } of this.#queue) {
      if (count > 0 && (apart === true || bytes + size > groupBytes)) break;
      bytes += size;
      count += 1;
    }
    return this.#queue.splice(0, count);
  }

  async #writeGroup(group: readonly Queued[]): Promise<void> {
    const batches = group.map(({ batch }) => batch);
    for (const batch of batches) mustBeConsecutive(batch);
    const body = this.#encode(batches);
    if (group[0]?.apart === true || this.#writer.isFullFor(body.length)) {
      await this.#writer.rotate(this.#state());
      this.#addSegment(this.#writer.number);
    }
    await this.#writer.write(body);
    const segment = this.#segments.at(-1);
    for (const batch of batches) this.#remember(batch, segment);
  }

  #encode(batches: readonly StoredBatch[]): Uint8Array {
    const plain = encodeRecordBody(batches);
    return this.#sealer === undefined ? plain : encodeSealedBody(this.#sealer.seal(plain), batches);
  }

  /**
   * Encodes the hard state and the snapshot so far. Every segment begins with them, so that earlier
   * segments can be removed.
   */
  #state(): Uint8Array {
    const state: StoredBatch = { hardState: this.#hardState, entries: [] };
    return this.#encode([this.#snapshot === undefined ? state : { ...state, snapshot: this.#snapshot }]);
  }

  #addSegment(number: number): Segment {
    const segment: Segment = { number, path: segmentPath(this.#directory, number), maxIndex: 0 };
    this.#segments.push(segment);
    return segment;
  }

  #remember(batch: StoredBatch, segment: Segment | undefined): void {
    this.#hardState = batch.hardState ?? this.#hardState;
    const { snapshot } = batch;
    if (snapshot !== undefined && snapshot.index >= (this.#snapshot?.index ?? 0)) this.#snapshot = snapshot;
    if (segment !== undefined) segment.maxIndex = Math.max(segment.maxIndex, batch.entries.at(-1)?.index ?? 0);
  }

  /**
   * Removes the oldest segments first. Each removal is durable before the next, so no gap can
   * remain.
   */
  async #removeBelow(upTo: Index): Promise<void> {
    for (
      let [first, second] = this.#segments;
      first !== undefined && second !== undefined;
      [first, second] = this.#segments
    ) {
      if (first.maxIndex > upTo) return;
      if (this.#fault !== undefined) throw this.#fault;
      this.#segments.shift();
      await this.#fs.remove(first.path);
      await this.#fs.syncDirectory(this.#directory);
    }
  }

  async #recover(): Promise<OpenedLog> {
    const names = await this.#fs.list(this.#directory);
    const replay = new Replay();
    const reader = new SegmentReader(this.#fs, this.#sealer, replay);
    for (const number of segmentNumbers(names)) await reader.read(this.#addSegment(number));
    this.#hardState = replay.hardState;
    this.#snapshot = replay.snapshot;
    const opened = replay.result();
    const newest = reader.finish();
    for (const name of temporaries(names)) await this.#fs.remove(`${this.#directory}/${name}`);
    if (newest === undefined) {
      await this.#writer.begin(1, this.#state());
      this.#addSegment(1);
    } else await this.#writer.resume(newest.segment.number, newest.header, newest.scan);
    return opened;
  }
}

/** Asserts that a batch's entries are consecutive, which is also checked when the log is opened. */
function mustBeConsecutive({ entries }: StoredBatch): void {
  const [first, last] = [entries[0]?.index ?? 1, entries.at(-1)?.index ?? 0];
  must(last - first + 1 === entries.length, `a batch has ${entries.length} entries from ${first} to ${last}`);
}
