/** containerd's content store: verified, resumable writes and small reads. */
import { Backoff } from '../../../lib/backoff.ts';
import { readUpTo } from '../../../lib/chunks.ts';
import { type Clock, sleep } from '../../../lib/clock.ts';
import { defined } from '../../../lib/defined.ts';
import { ClusterError, isKind } from '../../../lib/errors.ts';
import { SerialQueues } from '../../../lib/serial-queue.ts';
import { noteUnusedBytes } from '../../../rpc/free-buffers.ts';
import type { Containerd, Exchange } from '../client.ts';
import type { WriteContentRequest } from '../gen/containerd/content.ts';
import { ContentService, WriteAction, type WriteContentResponse } from '../gen/containerd/content.ts';

export interface Blob {
  readonly digest: string;
  readonly size: number;
  /** The ingest key, under which an interrupted write resumes. */
  readonly ref: string;
  readonly labels: Readonly<Record<string, string>>;
  /** Reads the blob's bytes from `offset` on. */
  open(offset: number): AsyncIterable<Uint8Array>;
}

export interface WriteOptions {
  readonly lease: string;
  readonly signal?: AbortSignal | undefined;
}

const attemptsMax = 6;
const retryMs = { firstMs: 200, maxMs: 10_000 };
export const inFlightMax = 8;
const readBytesMax = 8 * 1024 * 1024;

export class ContentStore {
  readonly #containerd: Containerd;
  readonly #clock: Clock;
  /**
   * Serialises the writes of each digest, because containerd refuses a second writer of the same
   * ref.
   */
  readonly #writes = new SerialQueues<string>();

  constructor(containerd: Containerd, clock: Clock) {
    this.#containerd = containerd;
    this.#clock = clock;
  }

  /** Reads a whole blob. Undefined if it is not in this namespace. */
  async read(digest: string): Promise<Buffer | undefined> {
    try {
      const blob = await readUpTo(this.#stream(digest), readBytesMax);
      if (blob === undefined) throw new ClusterError('exhausted', `${digest} is too large to read`);
      return blob;
    } catch (error) {
      if (isKind(error, 'not_found')) return undefined;
      throw error;
    }
  }

  async *#stream(digest: string): AsyncGenerator<Uint8Array> {
    for await (const { data } of this.#containerd.stream(ContentService.read, { digest, offset: 0, size: 0 }))
      yield data;
  }

  async label(digest: string, labels: Readonly<Record<string, string>>, lease?: string): Promise<void> {
    const paths = Object.keys(labels).map((key) => `labels.${key}`);
    if (paths.length === 0) return;
    const request = { info: { digest, size: 0, labels: { ...labels } }, updateMask: paths };
    await this.#containerd.call(ContentService.update, request, defined({ lease }));
  }

  /**
   * Stores a blob. A blob that is already there only gets its labels. Broken transfers continue
   * where they stopped.
   */
  write(blob: Blob, options: WriteOptions): Promise<void> {
    return this.#writes.run(blob.digest, () => this.#writeWithRetries(blob, options));
  }

  async #writeWithRetries(blob: Blob, options: WriteOptions): Promise<void> {
    const backoff = new Backoff(retryMs);
    let furthest = 0;
    // Only failures without progress count: some proxies cut every long transfer.
    const onStored = (offset: number) => {
      if (offset > furthest) backoff.reset();
      furthest = Math.max(furthest, offset);
    };
    for (;;) {
      try {
        return await this.#writeOnce(blob, options, onStored);
      } catch (error) {
        if (isKind(error, 'already_exists')) return this.label(blob.digest, blob.labels, options.lease);
        await this.#afterFailure(blob, error, backoff, options);
      }
    }
  }

  async #afterFailure(blob: Blob, error: unknown, backoff: Backoff, options: WriteOptions): Promise<void> {
    const mismatch = isKind(error, 'failed_precondition');
    // Abort after a digest mismatch, or the retry would resume the corrupt data.
    if (mismatch) await this.#containerd.call(ContentService.abort, { ref: blob.ref }).catch(() => {});
    const retryable = error instanceof ClusterError && (error.retryable || error.kind === 'conflict');
    if (!retryable || backoff.failures >= attemptsMax - 1 || options.signal?.aborted) throw error;
    await sleep(this.#clock, backoff.nextMs(), options.signal);
  }

  async #writeOnce(blob: Blob, options: WriteOptions, onStored: (offset: number) => void): Promise<void> {
    const writer = new Writer(this.#containerd, options);
    const base = { ref: blob.ref, total: blob.size, expected: blob.digest };
    try {
      writer.send(message({ ...base, action: WriteAction.STAT }));
      let offset = (await writer.reply()).offset;
      try {
        for await (const data of offset < blob.size ? blob.open(offset) : []) {
          if (offset + data.length > blob.size)
            throw new ClusterError('failed_precondition', `${blob.digest}: got more than its ${blob.size} bytes`);
          writer.send(message({ ...base, action: WriteAction.WRITE, offset, data: Buffer.from(data) }));
          offset += data.length;
          if (writer.inFlight >= inFlightMax) await writer.reply();
        }
      } finally {
        // What has arrived is kept for the next try.
        onStored(await writer.drain());
      }
      if (offset !== blob.size) {
        const text = `${blob.digest}: got ${offset} of ${blob.size} bytes`;
        throw new ClusterError('unavailable', text);
      }
      writer.send(message({ ...base, action: WriteAction.COMMIT, offset, labels: { ...blob.labels } }));
      await writer.reply();
    } finally {
      writer.close();
    }
  }
}

export function message(
  fields: Partial<WriteContentRequest> & Pick<WriteContentRequest, 'action' | 'ref'>,
): WriteContentRequest {
  return { total: 0, expected: '', offset: 0, data: Buffer.alloc(0), labels: {}, ...fields };
}

/** The write stream as requests and their replies, which come in order. */
export class Writer {
  readonly #call: Exchange<WriteContentRequest, WriteContentResponse>;
  #storedBytes = 0;
  inFlight = 0;

  constructor(containerd: Containerd, options: WriteOptions) {
    this.#call = containerd.exchange(ContentService.write, { ...options, timeoutMs: 0 });
  }

  send(request: WriteContentRequest): void {
    this.inFlight += 1;
    this.#call.send(request);
    noteUnusedBytes(request.data.length);
  }

  async reply(): Promise<WriteContentResponse> {
    const reply = await this.#call.next();
    if (reply === undefined) throw new ClusterError('unavailable', 'containerd ended the write');
    this.inFlight -= 1;
    this.#storedBytes = reply.offset;
    return reply;
  }

  /** Waits for all replies. Returns how many bytes of the blob containerd has. */
  async drain(): Promise<number> {
    while (this.inFlight > 0) await this.reply();
    return this.#storedBytes;
  }

  /** Ends the stream, and waits until containerd has unlocked its ref. Never throws. */
  async finish(): Promise<void> {
    this.#call.end();
    while ((await this.#call.next().catch(() => undefined)) !== undefined) this.inFlight -= 1;
  }

  close(): void {
    if (this.inFlight > 0) this.#call.cancel();
    else this.#call.end();
  }
}
