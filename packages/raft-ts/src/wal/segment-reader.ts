/** Reads the segments of a log one after the other, and refuses a log with damage or a gap. */
import { CodecError } from '../codec/wire.ts';
import type { Index } from '../core/types.ts';
import type { Sealer } from '../ports.ts';
import type { StoredBatch } from './batch.ts';
import { decodeRecordBody } from './batch.ts';
import { logCorrupt, refuseNewer, SealBroken } from './errors.ts';
import type { FileSystem } from './file-system.ts';
import type { ReadSegmentHeader } from './record.ts';
import { decodeSegmentHeader, follows, hasSoundChecksum, magic, segmentHeaderSize } from './record.ts';
import type { Replay } from './replay.ts';
import type { Scan, ScannedRecord } from './scan.ts';
import { Source, scanSegment } from './scan.ts';

export interface Segment {
  readonly number: number;
  readonly path: string;
  /** The highest index of the segment's entries, including those that were replaced later. */
  maxIndex: Index;
}

interface ReadSegment {
  readonly segment: Segment;
  readonly header: ReadSegmentHeader;
  readonly scan: Scan;
  readonly followedBy: number | undefined;
}

export class SegmentReader {
  readonly #fs: FileSystem;
  readonly #sealer: Sealer | undefined;
  readonly #replay: Replay;
  #newest: ReadSegment | undefined;

  constructor(fileSystem: FileSystem, sealer: Sealer | undefined, replay: Replay) {
    this.#fs = fileSystem;
    this.#sealer = sealer;
    this.#replay = replay;
  }

  /** Reads the next segment into the replay. */
  async read(segment: Segment): Promise<void> {
    const file = await this.#fs.open(segment.path, 'read');
    try {
      const source = await Source.of(file);
      if (source === undefined) throw logCorrupt(`${segment.path} is larger than a segment can be`);
      const head = await source.read(0, segmentHeaderSize);
      if (hasSoundChecksum(head)) refuseNewer(segment.path, head, magic);
      const header = decodeSegmentHeader(head);
      if (header?.number !== segment.number) throw logCorrupt(`the head of ${segment.path} is damaged`);
      if (this.#newest !== undefined) checkFollows(this.#newest, header);
      let followedBy: number | undefined;
      const scan = await scanSegment(source, header, (record) => {
        const found = this.#decode(record, segment);
        if (found.followedBy !== undefined) followedBy = found.followedBy;
        for (const batch of found.batches) {
          this.#replay.apply(batch);
          segment.maxIndex = Math.max(segment.maxIndex, batch.entries.at(-1)?.index ?? 0);
        }
        return followedBy !== undefined;
      });
      this.#newest = { segment, header, scan, followedBy };
    } finally {
      await file.close();
    }
  }

  /** Checks the end of the log. Returns the newest segment; undefined for a new log. */
  finish(): ReadSegment | undefined {
    if (this.#newest !== undefined) checkNewest(this.#newest);
    return this.#newest;
  }

  #decode(
    record: ScannedRecord,
    segment: Segment,
  ): { readonly batches: readonly StoredBatch[]; readonly followedBy?: number } {
    try {
      const body = decodeRecordBody(record.body);
      if (body.kind === 'followed') return { batches: [], followedBy: body.by };
      if (body.kind === 'sealed') return { batches: plainBatches(this.#unseal(body.sealed, segment)) };
      if (this.#sealer !== undefined) throw new SealBroken(`Cannot open log: ${segment.path} is not sealed`);
      return { batches: body.batches };
    } catch (error) {
      if (!(error instanceof CodecError)) throw error;
      throw logCorrupt(`the record at byte ${String(record.position)} of ${segment.path} makes no sense`, error);
    }
  }

  #unseal(sealed: Uint8Array, segment: Segment): Uint8Array {
    if (this.#sealer === undefined) throw new SealBroken(`Cannot open log: ${segment.path} is sealed`);
    try {
      return this.#sealer.open(sealed);
    } catch (cause) {
      throw new SealBroken(`Cannot open log: ${segment.path} is sealed with another key`, { cause });
    }
  }
}

function plainBatches(bytes: Uint8Array): readonly StoredBatch[] {
  const body = decodeRecordBody(bytes);
  if (body.kind !== 'batches') throw new CodecError('Cannot read log record: it holds no batches');
  return body.batches;
}

/**
 * Checks that a segment follows the one before. Its header proves that every record of the earlier
 * segment is there, so anything after those records was never durable.
 */
function checkFollows(before: ReadSegment, header: ReadSegmentHeader): void {
  const { segment, scan } = before;
  if (header.number !== segment.number + 1) throw logCorrupt(`segment ${String(segment.number + 1)} is missing`);
  if (follows(header, scan.next)) return;
  const reason = scan.tail.kind === 'corrupt' ? `: ${scan.tail.reason}` : '';
  throw logCorrupt(`${segment.path} is damaged at byte ${String(scan.end)}, before its last record${reason}`);
}

function checkNewest({ segment, scan, followedBy }: ReadSegment): void {
  if (followedBy !== undefined) throw logCorrupt(`segment ${String(followedBy)} is missing`);
  if (scan.last === undefined) throw logCorrupt(`the first record of ${segment.path} is damaged`);
  if (scan.tail.kind !== 'corrupt') return;
  throw logCorrupt(`${segment.path} is damaged at byte ${String(scan.end)}: ${scan.tail.reason}`);
}
