/**
 * The files of the event log. Each line is one batch as JSON, so a torn write loses a whole batch,
 * which the replay of the Raft log then writes again. Nothing is synced for the same reason.
 */
import type { Clock } from '../../lib/clock.ts';
import type { ClusterEvent, EventQuery } from '../../model/messages/event.ts';

/** A folder of files. Each file's name is the time of its first write, in ms since the epoch. */
export interface SegmentFiles {
  list(): Promise<readonly Segment[]>;
  /** Returns the file's text, or '' when the file is gone. */
  read(name: number): Promise<string>;
  append(name: number, bytes: Uint8Array): Promise<void>;
  remove(name: number): Promise<void>;
}

export interface Segment {
  readonly name: number;
  sizeBytes: number;
}

export interface EventBatch {
  /** Raft index of the last entry that the batch covers. */
  readonly index: number;
  readonly events: readonly ClusterEvent[];
}

/**
 * A batch as it is stored. Each line repeats up to when the size limit has dropped events, so that
 * a restart learns this from the last line.
 */
interface StoredBatch extends EventBatch {
  readonly droppedUntil?: number;
}

const dayMs = 24 * 3_600_000;
export const retentionMs = 30 * dayMs;
export const retainedBytesMax = 64 * 1024 * 1024;
/**
 * The size at which a segment ends, because a reader parses a whole segment in one turn of the
 * event loop. A segment also ends after a day.
 */
const segmentBytesMax = 512 * 1024;
/**
 * The margin for choosing segments by time. Events have the leader's time, and segments have this
 * manager's time.
 */
const clockSkewMs = 3_600_000;

export class Segments {
  readonly #files: SegmentFiles;
  readonly #clock: Clock;
  /** Oldest first. */
  #segments: Segment[] = [];
  /** The size limit has dropped the events up to this time. */
  #droppedUntil: number | undefined;

  constructor(files: SegmentFiles, clock: Clock) {
    this.#files = files;
    this.#clock = clock;
  }

  /** Finds the existing segments, and returns the index of the last whole batch, or 0. */
  async open(): Promise<number> {
    this.#segments = (await this.#files.list()).toSorted((a, b) => a.name - b.name);
    for (const { name } of this.#segments.toReversed()) {
      const last = batchesOf(await this.#files.read(name)).at(-1);
      this.#droppedUntil = last?.droppedUntil;
      if (last !== undefined) return last.index;
    }
    return 0;
  }

  /** Appends a batch, and drops old segments. Calls must not overlap. */
  async append(batch: EventBatch): Promise<void> {
    const droppedUntil = this.#droppedUntil;
    // The newline comes first, so that it also ends a torn line.
    const bytes = Buffer.from(`\n${JSON.stringify({ ...batch, droppedUntil })}`);
    const segment = this.#current();
    await this.#files.append(segment.name, bytes);
    segment.sizeBytes += bytes.length;
    await this.#prune();
    if (this.#droppedUntil !== droppedUntil) await this.append({ index: batch.index, events: [] });
  }

  /** Returns the time at which a read begins, if the size limit has dropped events after it. */
  findGap(query: EventQuery): number | undefined {
    const since = this.#findStart(query);
    return this.#droppedUntil !== undefined && since < this.#droppedUntil ? since : undefined;
  }

  /** Yields the events of the batches up to `index`, a segment at a time. */
  async *read(query: EventQuery, index: number): AsyncGenerator<readonly ClusterEvent[]> {
    const since = this.#findStart(query);
    const segments = this.#segments.filter((_, at, all) => (all[at + 1]?.name ?? since) + clockSkewMs >= since);
    for (const { name } of query.newestFirst ? segments.reverse() : segments) {
      const batches = batchesOf(await this.#files.read(name)).filter((batch) => batch.index <= index);
      const events = batches.flatMap((batch) => batch.events).filter(({ at }) => at >= since);
      yield query.newestFirst ? events.reverse() : events;
    }
  }

  #findStart({ since }: EventQuery): number {
    return Math.max(since, this.#clock.now() - retentionMs);
  }

  #current(): Segment {
    const now = Math.floor(this.#clock.now());
    const last = this.#segments.at(-1);
    if (last !== undefined && last.sizeBytes < segmentBytesMax && now < last.name + dayMs) return last;
    const next = { name: Math.max(now, (last?.name ?? 0) + 1), sizeBytes: 0 };
    this.#segments.push(next);
    return next;
  }

  async #prune(): Promise<void> {
    let totalBytes = this.#segments.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
    for (const { name, sizeBytes } of this.#segments.slice(0, -1)) {
      const isRecent = name + dayMs + retentionMs > this.#clock.now();
      if (totalBytes <= retainedBytesMax && isRecent) return;
      await this.#files.remove(name);
      this.#segments.shift();
      totalBytes -= sizeBytes;
      if (isRecent) this.#droppedUntil = Math.min(name + dayMs, this.#segments[0]?.name ?? name);
    }
  }
}

function batchesOf(text: string): readonly StoredBatch[] {
  return text.split('\n').flatMap((line) => {
    try {
      const batch = JSON.parse(line) as StoredBatch;
      return Number.isInteger(batch.index) && Array.isArray(batch.events) ? [batch] : [];
    } catch {
      return []; // empty or torn
    }
  });
}
