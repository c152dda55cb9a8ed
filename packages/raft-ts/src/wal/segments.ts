/**
 * Appends records to the newest segment, and starts the next one. The next segment is prepared in
 * the background as a file of zeros on disk, so that neither its creation nor its growth delays a
 * write. A file never shrinks, and each record states its size, so a reader notices a cut.
 */
import { encodeFollowed, fileSizeBytesMax, withFileSize } from './batch.ts';
import type { FileHandle, FileSystem } from './file-system.ts';
import type { ChainPosition, ReadSegmentHeader } from './record.ts';
import { align, encodeSegmentHeader, maxBodySize, putRecord, recordHeaderSize, segmentHeaderSize } from './record.ts';
import type { Scan } from './scan.ts';

export interface SegmentOptions {
  readonly fileSystem: FileSystem;
  readonly directory: string;
  readonly segmentBytes: number;
  readonly growBytes: number;
}

interface Tail {
  readonly number: number;
  readonly file: FileHandle;
  readonly segmentCrc: number;
  position: number;
  /** The file has zeros from `position` to here. */
  allocated: number;
}

interface Spare {
  readonly number: number;
  readonly file: FileHandle;
}

const segmentName = /^\d{16}\.wal$/;
const temporaryName = /\.wal\.tmp$/;
const zeros = new Uint8Array(1 << 20);

export function segmentNumbers(names: readonly string[]): number[] {
  return names.filter((name) => segmentName.test(name)).map((name) => Number.parseInt(name, 10));
}

export function temporaries(names: readonly string[]): string[] {
  return names.filter((name) => temporaryName.test(name));
}

export function segmentPath(directory: string, number: number): string {
  return `${directory}/${String(number).padStart(16, '0')}.wal`;
}

export class SegmentWriter {
  readonly #options: SegmentOptions;
  #tail: Tail | undefined;
  #next: ChainPosition = { sequence: 1, previousCrc: 0 };
  #spare: Promise<Spare | undefined> | undefined;

  constructor(options: SegmentOptions) {
    this.#options = options;
  }

  get number(): number {
    return this.#tail?.number ?? 0;
  }

  get isOpen(): boolean {
    return this.#tail !== undefined;
  }

  /**
   * Whether a record with this body needs a new segment. A segment has at least one record, even if
   * the body is larger than a segment.
   */
  isFullFor(bodyLength: number): boolean {
    const { position } = this.#opened();
    const size = align(recordHeaderSize + fileSizeBytesMax + bodyLength);
    return position + size > this.#options.segmentBytes && position > segmentHeaderSize;
  }

  /** Writes a record, and resolves when it is durable. Write nothing after a rejection. */
  async write(content: Uint8Array): Promise<void> {
    const { segmentBytes, growBytes } = this.#options;
    const tail = this.#opened();
    const room = this.#roomFor(tail.position, content);
    if (room > tail.allocated) await this.#grow(tail, room);
    const body = withFileSize(content, tail.allocated);
    const end = tail.position + align(recordHeaderSize + body.length);
    // The file grows early and in the same write, so that only a large record has to wait for its
    // growth.
    const wanted = Math.max(end, Math.min(end + growBytes / 2, segmentBytes));
    const grown = wanted > tail.allocated ? this.#grownTo(wanted) : end;
    const bytes = new Uint8Array(grown - tail.position);
    const crc = this.#put(bytes, body, { at: 0, position: tail.position, segmentCrc: tail.segmentCrc });
    await tail.file.write(tail.position, bytes);
    tail.allocated = Math.max(tail.allocated, grown);
    tail.position = end;
    this.#advance(crc);
    if (end > segmentBytes / 2) this.#spare ??= this.#prepare(tail.number + 1);
  }

  /** Creates the segment `number`, which begins with a record of `content`. */
  async begin(number: number, content: Uint8Array): Promise<void> {
    const { fileSystem, directory, segmentBytes } = this.#options;
    const header = encodeSegmentHeader({ number, firstSequence: this.#next.sequence, ...this.#previous() });
    const spare = await this.#takeSpare(number);
    const size = spare === undefined ? this.#grownTo(this.#roomFor(segmentHeaderSize, content)) : segmentBytes;
    const body = withFileSize(content, size);
    const position = segmentHeaderSize + align(recordHeaderSize + body.length);
    const bytes = new Uint8Array(spare === undefined ? size : position);
    bytes.set(header.bytes);
    const crc = this.#put(bytes, body, {
      at: segmentHeaderSize,
      position: segmentHeaderSize,
      segmentCrc: header.crc,
    });
    const path = segmentPath(directory, number);
    const draft = spare ?? (await fileSystem.open(`${path}.tmp`, 'create'));
    await draft.write(0, bytes);
    await draft.sync();
    await draft.close();
    await fileSystem.rename(`${path}.tmp`, path);
    await fileSystem.syncDirectory(directory);
    const file = await fileSystem.open(path, 'synced');
    const allocated = spare === undefined ? bytes.length : Math.max(bytes.length, segmentBytes);
    this.#tail = { number, file, segmentCrc: header.crc, position, allocated };
    this.#advance(crc);
  }

  /**
   * Begins the next segment, and then marks the full one, so that a missing newest segment is
   * noticed. The mark is not part of the chain: the next segment's header is already written.
   */
  async rotate(body: Uint8Array): Promise<void> {
    const full = this.#opened();
    const chain = this.#next;
    await this.begin(full.number + 1, body);
    const mark = encodeFollowed(full.number + 1);
    const bytes = new Uint8Array(align(recordHeaderSize + mark.length));
    putRecord(bytes, 0, { ...chain, body: mark, segmentCrc: full.segmentCrc, position: full.position });
    if (full.position + bytes.length > full.allocated) await this.#grow(full, full.position + bytes.length);
    await full.file.write(full.position, bytes);
    await full.file.close();
  }

  /**
   * Continues after the last good record of the newest segment. First everything that was read
   * becomes durable, since the node acts on it. The last record is written again: if the sync
   * before the restart failed, only the page cache may have it, and may not write it any more.
   */
  async resume(number: number, segment: ReadSegmentHeader, scan: Scan): Promise<void> {
    const { fileSystem, directory } = this.#options;
    const file = await fileSystem.open(segmentPath(directory, number), 'synced');
    const size = await file.size();
    this.#tail = { number, file, segmentCrc: segment.crc, position: scan.end, allocated: size };
    this.#next = scan.next;
    if (scan.last !== undefined) {
      const { position, length } = scan.last;
      await file.write(position, await file.read(position, recordHeaderSize + length));
    }
    if (scan.tail.kind === 'torn') await file.write(scan.end, new Uint8Array(scan.tail.bytes));
    await file.sync();
    await fileSystem.syncDirectory(directory);
  }

  async close(): Promise<void> {
    const tail = this.#tail;
    this.#tail = undefined;
    const spare = await this.#spare;
    this.#spare = undefined;
    try {
      if (spare !== undefined) await this.#discard(spare.file, spare.number);
    } finally {
      await tail?.file.close();
    }
  }

  #opened(): Tail {
    if (this.#tail === undefined) throw new Error('Cannot append to log: it is not open');
    return this.#tail;
  }

  #previous(): { readonly previousCrc: number } {
    return { previousCrc: this.#next.previousCrc };
  }

  #put(
    into: Uint8Array,
    body: Uint8Array,
    where: { readonly at: number; readonly position: number; readonly segmentCrc: number },
  ): number {
    if (body.length > maxBodySize) throw new RangeError(`Cannot write log record: ${String(body.length)} bytes`);
    const { at, position, segmentCrc } = where;
    return putRecord(into, at, { body, segmentCrc, position, ...this.#next });
  }

  #advance(crc: number): void {
    this.#next = { sequence: this.#next.sequence + 1, previousCrc: crc };
  }

  /**
   * Returns the file size that holds this record and, if more may follow, the head of the next
   * record.
   */
  #roomFor(position: number, content: Uint8Array): number {
    const end = position + align(recordHeaderSize + fileSizeBytesMax + content.length);
    return Math.max(end, Math.min(end + recordHeaderSize, this.#options.segmentBytes));
  }

  /**
   * Grows the file with zeros. This is a write of its own, so that no crash leaves a record that
   * ends beyond its file.
   */
  async #grow(tail: Tail, end: number): Promise<void> {
    const size = this.#grownTo(end);
    await tail.file.write(tail.allocated, new Uint8Array(size - tail.allocated));
    tail.allocated = size;
  }

  #grownTo(end: number): number {
    return Math.ceil(end / this.#options.growBytes) * this.#options.growBytes;
  }

  /**
   * Prepares the next segment as a file of zeros, and never rejects. A file that could not be
   * prepared is removed and not synced again. The segment is then made when it is due, where an
   * error counts.
   */
  async #prepare(number: number): Promise<Spare | undefined> {
    const { fileSystem, directory, segmentBytes } = this.#options;
    let file: FileHandle | undefined;
    try {
      file = await fileSystem.open(`${segmentPath(directory, number)}.tmp`, 'create');
      for (let at = 0; at < segmentBytes; at += zeros.length) {
        await file.write(at, zeros.subarray(0, Math.min(zeros.length, segmentBytes - at)));
        // The file is synced in pieces, because one large sync would delay the syncs of the log.
        await file.sync();
      }
      return { number, file };
    } catch {
      await this.#discard(file, number);
      return undefined;
    }
  }

  async #discard(file: FileHandle | undefined, number: number): Promise<void> {
    try {
      await file?.close();
      await this.#options.fileSystem.remove(`${segmentPath(this.#options.directory, number)}.tmp`);
    } catch {
      // The next `open` removes the file.
    }
  }

  async #takeSpare(number: number): Promise<FileHandle | undefined> {
    const spare = await this.#spare;
    this.#spare = undefined;
    if (spare === undefined || spare.number === number) return spare?.file;
    await this.#discard(spare.file, spare.number);
    return undefined;
  }
}
