/**
 * Reads one segment record by record, and finds out what follows the last good one: nothing, a
 * write that a crash tore, or damage to bytes that were durable. It keeps one window of the file in
 * memory, whatever the size of the file or a damaged length.
 *
 * A record is written only when the one before it is durable, so nothing follows a torn one. A torn
 * record also lacks its end, or whole sectors, where the file has zeros (record.ts). Everything
 * else is damage. So is a file that is shorter than its last record states, or that ends inside a
 * record: no crash does that.
 */
import { fileSizeIn } from './batch.ts';
import type { FileHandle } from './file-system.ts';
import type { ChainPosition, ReadSegmentHeader, RecordHead } from './record.ts';
import {
  align,
  maxSegmentSize,
  readBody,
  readHead,
  recordHeaderSize,
  sectorSize,
  segmentHeaderSize,
} from './record.ts';

export interface ScannedRecord extends RecordHead {
  readonly position: number;
  readonly body: Uint8Array;
}

export type Tail =
  | { readonly kind: 'clean' }
  | { readonly kind: 'torn'; readonly bytes: number }
  | { readonly kind: 'corrupt'; readonly reason: string };

export interface Scan {
  /** The end of the last good record. */
  readonly end: number;
  /** The position of the next record in the chain. */
  readonly next: ChainPosition;
  readonly last: ScannedRecord | undefined;
  readonly tail: Tail;
}

const windowBytes = 1 << 20;

/** A file, read through a window that moves on. */
export class Source {
  readonly size: number;
  readonly #file: FileHandle;
  #start = 0;
  #bytes: Uint8Array = new Uint8Array(0);

  private constructor(file: FileHandle, size: number) {
    this.#file = file;
    this.size = size;
  }

  /** Wraps a file. Returns undefined for a file that is too large to be a segment. */
  static async of(file: FileHandle): Promise<Source | undefined> {
    const size = await file.size();
    return size > maxSegmentSize ? undefined : new Source(file, size);
  }

  /**
   * Returns `length` bytes, or fewer at the end of the file. They are valid until the next call.
   */
  async read(position: number, length: number): Promise<Uint8Array> {
    if (position >= this.size) return new Uint8Array(0);
    if (!this.contains(position, length)) {
      this.#bytes = await this.#file.read(position, Math.min(Math.max(length, windowBytes), this.size - position));
      this.#start = position;
    }
    const from = position - this.#start;
    return this.#bytes.subarray(from, from + length);
  }

  /**
   * Reads the file's present size. The file of a running node may have grown since `size` was read.
   */
  sizeNow(): Promise<number> {
    return this.#file.size();
  }

  contains(position: number, length: number): boolean {
    const end = Math.min(position + length, this.size);
    return position >= this.#start && end <= this.#start + this.#bytes.length;
  }

  /** Returns the end of the non-zero bytes at or after `from`, or `from` if there are none. */
  async endOfContent(from: number): Promise<number> {
    let end = from;
    for (let at = from; at < this.size; at += windowBytes) {
      const bytes = await this.read(at, windowBytes);
      if (bytes.length === 0) break;
      const length = contentLength(bytes);
      if (length > 0) end = at + length;
    }
    return end;
  }

  async isZero(from: number, to: number): Promise<boolean> {
    return (await this.read(from, to - from)).every((byte) => byte === 0);
  }
}

function contentLength(bytes: Uint8Array): number {
  let length = bytes.length;
  while (length > 0 && bytes[length - 1] === 0) length -= 1;
  return length;
}

/**
 * Reads a segment's records, and judges what follows the last good one. `visit` returns true for
 * the record that ends the segment, which is not part of the chain.
 */
export async function scanSegment(
  source: Source,
  segment: ReadSegmentHeader,
  visit: (record: ScannedRecord) => boolean,
): Promise<Scan> {
  let next: ChainPosition = { sequence: segment.firstSequence, previousCrc: segment.previousCrc };
  let position = segmentHeaderSize;
  let last: ScannedRecord | undefined;
  for (;;) {
    const found = await recordAt(source, position, segment);
    if (found === undefined || found.sequence !== next.sequence || found.previousCrc !== next.previousCrc) break;
    const final = visit(found);
    last = found;
    position = align(position + recordHeaderSize + found.length);
    if (final) break;
    next = { sequence: next.sequence + 1, previousCrc: found.crc };
  }
  const suspect = { position, next, segment };
  const tail = (await cutOf(source, last, suspect)) ?? (await classifyTail(source, suspect));
  return { end: position, next, last, tail };
}

async function cutOf(source: Source, last: ScannedRecord | undefined, suspect: Suspect): Promise<Tail | undefined> {
  const stated = last === undefined ? 0 : fileSizeIn(last.body);
  if (stated === 0) return undefined; // from a release that grew its files with the record itself
  const head = readHead(await source.read(suspect.position, recordHeaderSize), suspect.segment);
  const size = Math.max(stated, head === undefined ? 0 : suspect.position + recordHeaderSize + head.length);
  if (size <= source.size || size <= (await source.sizeNow())) return undefined;
  return { kind: 'corrupt', reason: `it was cut short, from ${size} to ${source.size} bytes` };
}

async function recordAt(
  source: Source,
  position: number,
  segment: ReadSegmentHeader,
): Promise<ScannedRecord | undefined> {
  const head = readHead(await source.read(position, recordHeaderSize), segment);
  if (head === undefined) return undefined;
  const size = recordHeaderSize + head.length;
  if (position + size > source.size) return undefined;
  const body = readBody(await source.read(position, size), head, segment);
  return body === undefined ? undefined : { ...head, position, body };
}

interface Suspect {
  readonly position: number;
  readonly next: ChainPosition;
  readonly segment: ReadSegmentHeader;
}

async function classifyTail(source: Source, suspect: Suspect): Promise<Tail> {
  const { position } = suspect;
  const end = await source.endOfContent(position);
  if (end === position) return { kind: 'clean' };
  const later = await laterRecord(source, suspect, end);
  if (later !== undefined) {
    return { kind: 'corrupt', reason: `a later record is intact at byte ${later}` };
  }
  const torn: Tail = { kind: 'torn', bytes: end - position };
  const reason = await damage(source, suspect, end);
  return reason === undefined ? torn : { kind: 'corrupt', reason };
}

function sectorEnd(position: number): number {
  return position + sectorSize - (position % sectorSize);
}

/** Returns evidence that the record was once complete, or undefined if a crash may have torn it. */
async function damage(source: Source, suspect: Suspect, end: number): Promise<string | undefined> {
  const { position, next, segment } = suspect;
  const border = sectorEnd(position);
  if (await source.isZero(position, Math.min(border, source.size))) return undefined;
  const bodyAt = position + recordHeaderSize;
  const bytes = new Uint8Array(recordHeaderSize);
  bytes.set(await source.read(position, recordHeaderSize));
  const head = readHead(bytes, segment);
  if (head === undefined) {
    // A head that spans two sectors, or the last thing in the file, was torn if its end is missing.
    const present = contentLength(bytes);
    const cut = border < bodyAt && present <= border - position;
    return cut || (end === position + present && present < recordHeaderSize) ? undefined : 'its head is damaged';
  }
  if (head.sequence !== next.sequence || head.previousCrc !== next.previousCrc) {
    return 'it does not follow the record before it';
  }
  const size = recordHeaderSize + head.length;
  if (end > position + size) return 'something follows it';
  if (end < position + size) return undefined;
  return (await lacksSector(source, position, size)) ? undefined : 'its body is damaged';
}

async function lacksSector(source: Source, position: number, size: number): Promise<boolean> {
  const end = position + size;
  for (let at = position; at < end;) {
    const to = Math.min(end, sectorEnd(at));
    if (await source.isZero(at, to)) return true;
    at = to;
  }
  return false;
}

/** Returns the position of a record with a higher sequence before `end`, if there is one. */
async function laterRecord(source: Source, suspect: Suspect, end: number): Promise<number | undefined> {
  const { next, segment } = suspect;
  const limit = next.sequence + source.size / recordHeaderSize;
  for (let at = suspect.position; at + recordHeaderSize <= end; at += 8) {
    if (!source.contains(at, recordHeaderSize)) await source.read(at, windowBytes);
    const head = readHead(await source.read(at, recordHeaderSize), segment);
    if (head !== undefined && head.sequence > next.sequence && head.sequence <= limit) return at;
  }
  return undefined;
}
