/**
 * The layout of a snapshot file: a magic word, and records {length u32, crc u32, kind u32, body}.
 * The first record has the meta. The last one has the number of bytes and the SHA-256 of the
 * payload. The seed of each CRC is the one before, so that a missing, repeated or moved record is
 * noticed. Each body is sealed by itself.
 */
import { createHash, type Hash } from 'node:crypto';
import { decodeSnapshotMeta, encodeSnapshotMeta } from '../codec/state.ts';
import { CodecError } from '../codec/wire.ts';
import { crc32c } from '../core/crc32c.ts';
import type { SnapshotMeta } from '../core/types.ts';
import type { Sealer } from '../ports.ts';
import { LogCorrupt, refuseNewer, SealBroken } from './errors.ts';
import type { FileHandle } from './file-system.ts';

const Kind = { Meta: 1, Data: 2, End: 3 } as const;
type Kind = (typeof Kind)[keyof typeof Kind];

const magic = new TextEncoder().encode('raftsnp1');
const headSize = 12;
const chunkBytes = 1 << 20;
/** The largest body of a record. A sealer makes a chunk a little longer. */
const bodyBytesMax = chunkBytes + (64 << 10);
/** The size of the last record's body, which has the number of payload bytes and their SHA-256. */
const totalsSize = 40;

/** The position of a writer, from which a verified partial file can continue. */
export interface Progress {
  readonly position: number;
  readonly crc: number;
  readonly bytes: number;
  readonly checksum: number;
  readonly hash: Hash;
}

export function startOf(): Progress {
  return { position: magic.length, crc: 0, bytes: 0, checksum: 0, hash: createHash('sha256') };
}

export class RecordWriter {
  readonly #file: FileHandle;
  readonly #sealer: Sealer | undefined;
  readonly #hash: Hash;
  #position: number;
  #crc: number;
  #bytes: number;

  constructor(file: FileHandle, options: { readonly sealer: Sealer | undefined; readonly from: Progress }) {
    const { position, crc, bytes, hash } = options.from;
    this.#file = file;
    this.#sealer = options.sealer;
    this.#position = position;
    this.#crc = crc;
    this.#bytes = bytes;
    this.#hash = hash;
  }

  async begin(meta: SnapshotMeta): Promise<void> {
    await this.#file.write(0, magic);
    await this.#put(Kind.Meta, encodeSnapshotMeta(meta));
  }

  async data(chunk: Uint8Array): Promise<void> {
    for (let at = 0; at < chunk.length; at += chunkBytes) {
      const part = chunk.subarray(at, at + chunkBytes);
      await this.#put(Kind.Data, part);
      this.#bytes += part.length;
      this.#hash.update(part);
    }
  }

  /**
   * Writes the last record, and returns the payload's hash in hexadecimal. Write nothing
   * afterwards.
   */
  async end(): Promise<string> {
    const digest = this.#hash.digest();
    const totals = new Uint8Array(totalsSize);
    new DataView(totals.buffer).setFloat64(0, this.#bytes, true);
    totals.set(digest, 8);
    await this.#put(Kind.End, totals);
    return digest.toString('hex');
  }

  async #put(kind: Kind, plain: Uint8Array): Promise<void> {
    const body = this.#sealer === undefined ? plain : this.#sealer.seal(plain);
    if (body.length > bodyBytesMax)
      throw new RangeError(`Cannot write snapshot: record of ${String(body.length)} bytes`);
    const record = new Uint8Array(headSize + body.length);
    const view = new DataView(record.buffer);
    view.setUint32(0, body.length, true);
    view.setUint32(8, kind, true);
    record.set(body, headSize);
    this.#crc = crc32c(record.subarray(8), crc32c(record.subarray(0, 4), this.#crc));
    view.setUint32(4, this.#crc, true);
    await this.#file.write(this.#position, record);
    this.#position += record.length;
  }
}

export class RecordReader {
  readonly #file: FileHandle;
  readonly #name: string;
  readonly #sealer: Sealer | undefined;
  #position = magic.length;
  #crc = 0;

  constructor(file: FileHandle, options: { readonly name: string; readonly sealer: Sealer | undefined }) {
    this.#file = file;
    this.#name = options.name;
    this.#sealer = options.sealer;
  }

  async begin(): Promise<SnapshotMeta> {
    const head = await this.#file.read(0, magic.length);
    refuseNewer(this.#name, head, magic);
    if (magic.some((byte, at) => head[at] !== byte)) throw this.#damaged();
    const { kind, body } = await this.#next();
    if (kind !== Kind.Meta) throw this.#damaged();
    try {
      return decodeSnapshotMeta(this.#unseal(body));
    } catch (error) {
      throw error instanceof CodecError ? this.#damaged(error) : error;
    }
  }

  /**
   * Yields the payload, and checks its totals at the end. `hash` is the beginning of the payload's
   * expected hash.
   */
  async *chunks(hash: string): AsyncIterable<Uint8Array> {
    const sum = createHash('sha256');
    let bytes = 0;
    for (;;) {
      const { kind, body: stored } = await this.#next();
      const body = this.#unseal(stored);
      if (kind === Kind.End) {
        if (!isTotal(body, { bytes, digest: sum.digest(), hash })) throw this.#damaged();
        return;
      }
      if (kind !== Kind.Data) throw this.#damaged();
      bytes += body.length;
      sum.update(body);
      yield body;
    }
  }

  /**
   * Checks every record without a key, and thus without the payload's hash. Returns the number of
   * records.
   */
  async verify(): Promise<number> {
    const head = await this.#file.read(0, magic.length);
    if (magic.some((byte, at) => head[at] !== byte)) throw this.#damaged();
    for (let count = 1; ; count++) {
      const { kind } = await this.#next();
      if ((kind === Kind.Meta) !== (count === 1)) throw this.#damaged();
      if (kind === Kind.End) return count;
    }
  }

  /**
   * Finds the end of the last good record in an unfinished file. The caller truncates the file
   * there.
   */
  async good(): Promise<Progress> {
    const hash = createHash('sha256');
    let checksum = 0;
    let bytes = 0;
    for (;;) {
      const position = this.#position;
      const crc = this.#crc;
      const part = await this.#dataOrUndefined();
      if (part === undefined) return { position, crc, bytes, checksum, hash };
      bytes += part.length;
      checksum = crc32c(part, checksum);
      hash.update(part);
    }
  }

  async #dataOrUndefined(): Promise<Uint8Array | undefined> {
    try {
      const { kind, body } = await this.#next();
      return kind === Kind.Data ? this.#unseal(body) : undefined;
    } catch (error) {
      if (error instanceof LogCorrupt) return undefined;
      throw error;
    }
  }

  async #next(): Promise<{ kind: number; body: Uint8Array }> {
    const head = await this.#file.read(this.#position, headSize);
    if (head.length < headSize) throw this.#damaged();
    const view = new DataView(head.buffer, head.byteOffset, head.byteLength);
    const length = view.getUint32(0, true);
    if (length > bodyBytesMax) throw this.#damaged();
    const body = await this.#file.read(this.#position + headSize, length);
    const crc = crc32c(body, crc32c(head.subarray(8), crc32c(head.subarray(0, 4), this.#crc)));
    if (body.length < length || crc !== view.getUint32(4, true)) throw this.#damaged();
    this.#crc = crc;
    this.#position += headSize + length;
    return { kind: view.getUint32(8, true), body };
  }

  #unseal(body: Uint8Array): Uint8Array {
    if (this.#sealer === undefined) return body;
    try {
      return this.#sealer.open(body);
    } catch (cause) {
      throw new SealBroken(`Cannot open snapshot: ${this.#name} is sealed with another key`, { cause });
    }
  }

  #damaged(cause?: unknown): Error {
    const damage = `${this.#name} is damaged at byte ${String(this.#position)}`;
    return new LogCorrupt(`Cannot read snapshot: ${damage}`, { damage, ...(cause !== undefined && { cause }) });
  }
}

function isTotal(
  body: Uint8Array,
  expected: { readonly bytes: number; readonly digest: Buffer; readonly hash: string },
): boolean {
  const { bytes, digest, hash } = expected;
  if (body.length !== totalsSize || !digest.equals(body.subarray(8))) return false;
  const view = new DataView(body.buffer, body.byteOffset, body.byteLength);
  return view.getFloat64(0, true) === bytes && digest.toString('hex').startsWith(hash);
}
