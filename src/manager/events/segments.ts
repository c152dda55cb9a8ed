/**
 * The files of the event log. Each line is one batch as JSON, so a torn write loses a whole batch,
 * which the replay of the Raft log then writes again. Nothing is synced for the same reason.
 */
import type { Clock } from '../../lib/clock.ts';
import type { ClusterEvent, EventQuery } from '../../model/messages/event.ts';

/** A folder of files. The name of each is the time of its first write, ms since the epoch. */
export interface SegmentFiles {
  list(): Promise<readonly Segment[]>;
  /** Empty when the file is gone. */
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

const dayMs = 24 * 3_600_000;
export const keptMs = 30 * dayMs;
export const keptBytesMax = 64 * 1024 * 1024;
/** A reader parses one segment in a turn. A segment also ends after a day. */
const segmentBytesMax = 512 * 1024;
/** Events have the leader's time, and segments this manager's. */
const clockSkewMs = 3_600_000;

export class Segments {
  readonly #files: SegmentFiles;
  readonly #clock: Clock;
  /** Oldest first. */
  #segments: Segment[] = [];

  constructor(files: SegmentFiles, clock: Clock) {
    this.#files = files;
    this.#clock = clock;
  }

  /** Returns the index of the last whole batch, or 0. */
  async open(): Promise<number> {
    this.#segments = (await this.#files.list()).toSorted((a, b) => a.name - b.name);
    for (const { name } of this.#segments.toReversed()) {
      const last = batchesOf(await this.#files.read(name)).at(-1);
      if (last !== undefined) return last.index;
    }
    return 0;
  }

  /** One call at a time. */
  async append(batch: EventBatch): Promise<void> {
    // The newline comes first, so that it also ends a torn line.
    const bytes = Buffer.from(`\n${JSON.stringify(batch)}`);
    const segment = this.#current();
    await this.#files.append(segment.name, bytes);
    segment.sizeBytes += bytes.length;
    await this.#prune();
  }

  /** The events of the batches up to `index`, a segment at a time. */
  async *read(query: EventQuery, index: number): AsyncGenerator<readonly ClusterEvent[]> {
    const since = Math.max(query.since, this.#clock.now() - keptMs);
    const segments = this.#segments.filter((_, at, all) => (all[at + 1]?.name ?? since) + clockSkewMs >= since);
    for (const { name } of query.newestFirst ? segments.reverse() : segments) {
      const batches = batchesOf(await this.#files.read(name)).filter((batch) => batch.index <= index);
      const events = batches.flatMap((batch) => batch.events).filter(({ at }) => at >= since);
      yield query.newestFirst ? events.reverse() : events;
    }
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
      if (totalBytes <= keptBytesMax && name + dayMs + keptMs > this.#clock.now()) return;
      await this.#files.remove(name);
      this.#segments.shift();
      totalBytes -= sizeBytes;
    }
  }
}

function batchesOf(text: string): readonly EventBatch[] {
  return text.split('\n').flatMap((line) => {
    try {
      const batch = JSON.parse(line) as EventBatch;
      return Number.isInteger(batch.index) && Array.isArray(batch.events) ? [batch] : [];
    } catch {
      return []; // empty or torn
    }
  });
}
