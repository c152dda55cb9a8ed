/**
 * The layout of log segments.
 *
 * A segment begins with a header of 40 bytes: magic, segment number, sequence of its first record,
 * checksum of the record before that (0 if none), and its own checksum. Records follow at multiples
 * of eight:
 *   length u32 | crc u32 | sequence u64 | crc of the record before u32 | crc of this head u32 |
 *   body | zeros
 * Numbers are little-endian. A record's checksum covers the length, the sequence, the checksum of
 * the record before and the body. Its seed is the checksum of the segment's header. The top four
 * bits of the length say which mask the body has (below).
 *
 * The space behind the last record is zero, so a write that a crash tore leaves sectors of zeros.
 * In a complete record, no sector is zero, and neither is its last byte: a body that would make one
 * zero gets a mask. At least two bits are set in each sector, so that one flipped bit never makes a
 * complete record look torn.
 */
import { crc32c } from '../core/crc32c.ts';

export const segmentHeaderSize = 40;
export const recordHeaderSize = 24;
export const sectorSize = 512;
const headCheckAt = 20;
/** The largest body of a record. It is checked before anything is allocated for a body. */
export const maxBodySize = 2 ** 28 - 1;
/** A larger file is not a segment, and is not read. */
export const maxSegmentSize = 2 ** 30;

export const magic = new TextEncoder().encode('raftwal2');

export interface SegmentHeader {
  readonly number: number;
  readonly firstSequence: number;
  /** Checksum of the last record in the segment before. */
  readonly previousCrc: number;
}

export interface ReadSegmentHeader extends SegmentHeader {
  readonly crc: number;
}

/** The position of a record in the chain. */
export interface ChainPosition {
  readonly sequence: number;
  readonly previousCrc: number;
}

export interface RecordHead extends ChainPosition {
  readonly length: number;
  readonly mask: number;
  readonly crc: number;
}

export function align(size: number): number {
  return Math.ceil(size / 8) * 8;
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

function setUint64(view: DataView, at: number, value: number): void {
  view.setUint32(at, value >>> 0, true);
  view.setUint32(at + 4, Math.floor(value / 2 ** 32), true);
}

function getUint64(view: DataView, at: number): number {
  return view.getUint32(at, true) + view.getUint32(at + 4, true) * 2 ** 32;
}

export function encodeSegmentHeader(header: SegmentHeader): { readonly bytes: Uint8Array; readonly crc: number } {
  const bytes = new Uint8Array(segmentHeaderSize);
  const view = viewOf(bytes);
  bytes.set(magic);
  setUint64(view, 8, header.number);
  setUint64(view, 16, header.firstSequence);
  view.setUint32(24, header.previousCrc, true);
  const crc = crc32c(bytes.subarray(0, 36));
  view.setUint32(36, crc, true);
  return { bytes, crc };
}

export function hasSoundChecksum(header: Uint8Array): boolean {
  return header.length >= segmentHeaderSize && crc32c(header.subarray(0, 36)) === viewOf(header).getUint32(36, true);
}

export function decodeSegmentHeader(bytes: Uint8Array): ReadSegmentHeader | undefined {
  if (!hasSoundChecksum(bytes) || magic.some((byte, at) => bytes[at] !== byte)) return undefined;
  const view = viewOf(bytes);
  const crc = view.getUint32(36, true);
  const number = getUint64(view, 8);
  const firstSequence = getUint64(view, 16);
  return { number, firstSequence, previousCrc: view.getUint32(24, true), crc };
}

/**
 * Writes the record into `into` at `at`, which is `position` in the file. Returns the record's
 * checksum.
 */
export function putRecord(
  into: Uint8Array,
  at: number,
  record: ChainPosition & { readonly body: Uint8Array; readonly segmentCrc: number; readonly position: number },
): number {
  const { body, segmentCrc, position } = record;
  const view = viewOf(into);
  const start = at + recordHeaderSize;
  into.set(body, start);
  const stored = into.subarray(start, start + body.length);
  let mask = 0;
  while (mask < 15 && hasThinPart(stored, position + recordHeaderSize)) {
    stored.set(body);
    mask += 1;
    applyMask(stored, mask, record);
  }
  view.setUint32(at, mask * 2 ** 28 + body.length, true);
  setUint64(view, at + 8, record.sequence);
  view.setUint32(at + 16, record.previousCrc, true);
  const crc = checksum(into.subarray(at, start), stored, segmentCrc);
  view.setUint32(at + 4, crc, true);
  view.setUint32(at + headCheckAt, crc32c(into.subarray(at, at + headCheckAt), segmentCrc), true);
  return crc;
}

function checksum(head: Uint8Array, body: Uint8Array, segmentCrc: number): number {
  const length = crc32c(head.subarray(0, 4), segmentCrc);
  return crc32c(body, crc32c(head.subarray(8, headCheckAt), length));
}

/** Whether the last byte of the body, or its part in one sector, has less than two bits set. */
function hasThinPart(body: Uint8Array, position: number): boolean {
  if (isThin(body, body.length - 1, body.length)) return true;
  for (let at = 0; at < body.length;) {
    const end = Math.min(body.length, at + sectorSize - ((position + at) % sectorSize));
    if (isThin(body, at, end)) return true;
    at = end;
  }
  return false;
}

function isThin(bytes: Uint8Array, from: number, to: number): boolean {
  let bits = 0;
  for (let at = from; at < to; at++) {
    const byte = bytes[at] as number;
    if (byte === 0) continue;
    bits += (byte & (byte - 1)) === 0 ? 1 : 2;
    if (bits >= 2) return false;
  }
  return true;
}

/**
 * Masks or unmasks a body: a second call undoes the first. The key depends on the log before this
 * record, so that no payload can be chosen to cancel the mask.
 */
function applyMask(body: Uint8Array, mask: number, chain: ChainPosition): void {
  let key = (chain.previousCrc ^ Math.imul(chain.sequence, 0x9e3779b1) ^ Math.imul(mask, 0x85ebca6b)) | 1;
  for (let at = 0; at < body.length; at++) {
    key ^= key << 13;
    key ^= key >>> 17;
    key ^= key << 5;
    body[at] = (body[at] as number) ^ (key >>> 11);
  }
}

/** Reads the head of a record. Returns undefined if `bytes` are not the head of a record. */
export function readHead(bytes: Uint8Array, segment: ReadSegmentHeader): RecordHead | undefined {
  if (bytes.length < recordHeaderSize) return undefined;
  const view = viewOf(bytes);
  const word = view.getUint32(0, true);
  if (crc32c(bytes.subarray(0, headCheckAt), segment.crc) !== view.getUint32(headCheckAt, true)) return undefined;
  const length = word % 2 ** 28;
  if (length === 0) return undefined;
  return {
    length,
    mask: Math.floor(word / 2 ** 28),
    crc: view.getUint32(4, true),
    sequence: getUint64(view, 8),
    previousCrc: view.getUint32(16, true),
  };
}

/**
 * Returns the body of a complete record without its mask, or undefined if the checksum is wrong.
 */
export function readBody(record: Uint8Array, head: RecordHead, segment: ReadSegmentHeader): Uint8Array | undefined {
  const stored = record.subarray(recordHeaderSize, recordHeaderSize + head.length);
  if (checksum(record.subarray(0, recordHeaderSize), stored, segment.crc) !== head.crc) return undefined;
  if (head.mask === 0) return stored;
  const body = new Uint8Array(stored);
  applyMask(body, head.mask, head);
  return body;
}

/** Whether the segment with this header continues the chain at `next`. */
export function follows(header: ReadSegmentHeader, next: ChainPosition): boolean {
  return header.firstSequence === next.sequence && header.previousCrc === next.previousCrc;
}
