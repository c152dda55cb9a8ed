/** Sends and fetches blobs between nodes. Each blob takes a stream of its own. */

import { createHash } from 'node:crypto';
import { abortable } from '../lib/abortable.ts';
import { type ByteStream, channels } from '../lib/byte-stream.ts';
import { type Clock, deadline, sleep } from '../lib/clock.ts';
import { ClusterError, isKind, messageOf } from '../lib/errors.ts';
import type { BlobStore } from '../model/images/blob-store.ts';
import { manifestBytesMax } from '../model/messages/cluster-images.ts';
import type { BlobMessage, BlobRequest, FromNode, ToNode } from '../model/messages/node-stream.ts';

type BlobStream = Omit<ByteStream<BlobMessage, FromNode | ToNode>, 'onMessage'>;

export interface BlobSource {
  readonly name: string;
  open(): Promise<BlobStream>;
}

export interface WantedBlob {
  readonly digest: string;
  /** Absent: the blob is the image's top manifest. */
  readonly size?: number;
}

interface Offer {
  readonly source: BlobSource;
  readonly stream: BlobStream;
  readonly size: number;
}

/** How long a dead or busy source may delay a blob before the next source is asked too. */
const staggerMs = 50;
const answerLimitMs = 5_000;
const queuedLimitMs = 300_000;
const stallLimitMs = 30_000;

const silence = () => new ClusterError('deadline', 'it does not answer');

/**
 * Sends the blob that a request asks for. The caller has checked the rights, and closes the stream.
 */
export async function sendBlob(
  stream: BlobStream,
  { digest, offset }: BlobRequest,
  { blobs, clock }: { readonly blobs: BlobStore | undefined; readonly clock: Clock },
): Promise<void> {
  const size = await blobs?.size(digest);
  if (blobs === undefined || size === undefined) throw noCopy();
  stream.send({ kind: 'blob', size });
  for await (const bytes of blobs.read(digest, offset))
    await deadline(clock, stallLimitMs, stream.write(channels.output, bytes), silence);
}

/**
 * Deletes a blob if its bytes do not match its digest, and returns whether it was deleted. The blob
 * is read twice before that, because this may be the last copy.
 */
export async function discardIfDamaged(blobs: BlobStore, digest: string): Promise<boolean> {
  const isDamaged = async () => {
    if ((await blobs.size(digest)) === undefined) return false;
    const hash = createHash('sha256');
    try {
      for await (const bytes of blobs.read(digest, 0)) hash.update(bytes);
    } catch (error) {
      if (!isKind(error, 'not_found')) throw error; // the store lists it, but its file is gone
    }
    return `sha256:${hash.digest('hex')}` !== digest;
  };
  if (!(await isDamaged()) || !(await isDamaged())) return false;
  await blobs.discard(digest);
  return true;
}

export function noCopy(): ClusterError {
  return new ClusterError('not_found', 'it has no copy');
}

/** One attempt to get the blobs of an image. A source that has failed is not asked again. */
export class BlobFetch {
  readonly #image: string;
  readonly #clock: Clock;
  #groups: readonly (readonly BlobSource[])[];
  /** The sources that have failed, each with the reason. */
  readonly #failed = new Map<BlobSource, string>();

  /** The sources of a group compete. The next group is asked when all of them have failed. */
  constructor(image: string, groups: readonly (readonly BlobSource[])[], clock: Clock) {
    this.#image = image;
    this.#groups = groups;
    this.#clock = clock;
  }

  /**
   * Reads a blob, beginning at the offset `from`. A broken transfer continues at the next source.
   * Errors: `not_found` when no source is left; a retryable `failed_precondition` after wrong
   * bytes, which the caller discards before it retries.
   */
  async *read(blob: WantedBlob, from: number, signal: AbortSignal): AsyncIterable<Uint8Array> {
    const hash = createHash('sha256');
    const senders: BlobSource[] = [];
    for (let offset = from, isWhole = false; !isWhole;) {
      const { source, stream, size } = await this.#find(blob, offset, signal);
      senders.push(source);
      try {
        for (const chunks = stream.chunks(); offset < size;) {
          const next = await abortable(deadline(this.#clock, stallLimitMs, chunks.next(), silence), signal);
          if (next.done === true) throw new ClusterError('unavailable', 'it ended the transfer');
          const bytes = next.value.bytes.subarray(0, size - offset);
          hash.update(bytes);
          offset += bytes.length;
          yield bytes;
        }
        isWhole = true;
      } catch (error) {
        signal.throwIfAborted();
        this.#failed.set(source, messageOf(error));
      } finally {
        stream.close();
      }
    }
    if (from > 0 || `sha256:${hash.digest('hex')}` === blob.digest) return;
    // Blame only the first sender. If there were several, all but the last have failed already, and
    // the last may have sent the right bytes.
    for (const source of senders.slice(0, 1)) this.#failed.set(source, 'it sent wrong bytes');
    throw new WrongBytes('failed_precondition', `got wrong bytes for ${blob.digest}`, { retryable: true });
  }

  /**
   * Passes a whole blob to `store`, and repeats that until the bytes were right. Each repetition
   * has one source less.
   */
  async whole<T>(blob: WantedBlob, signal: AbortSignal, store: (bytes: AsyncIterable<Uint8Array>) => Promise<T>) {
    for (;;) {
      try {
        return await store(this.read(blob, 0, signal));
      } catch (error) {
        if (!(error instanceof WrongBytes)) throw error;
      }
    }
  }

  async #find(blob: WantedBlob, offset: number, signal: AbortSignal): Promise<Offer> {
    for (const group of this.#groups) {
      const offer = await this.#race(group, blob, offset, signal);
      if (offer === undefined) continue;
      const others = this.#groups.filter((one) => !one.includes(offer.source));
      this.#groups = [[...new Set([offer.source, ...group])], ...others];
      return offer;
    }
    signal.throwIfAborted();
    const reasons = [...this.#failed].map(([{ name }, reason]) => `${name}: ${reason}`);
    throw new ClusterError('not_found', reasons.join('; ') || 'no manager has a copy');
  }

  async #race(group: readonly BlobSource[], blob: WantedBlob, offset: number, signal: AbortSignal) {
    const won = new AbortController();
    const over = AbortSignal.any([signal, won.signal]);
    let winner: Offer | undefined;
    const ask = async (source: BlobSource) => {
      let stream: BlobStream | undefined;
      try {
        stream = await source.open();
        stream.send({ kind: 'readBlob', image: this.#image, digest: blob.digest, offset });
        const size = await abortable(this.#sizeFrom(stream, blob), over);
        over.throwIfAborted();
        winner = { source, stream, size };
        won.abort();
      } catch (error) {
        stream?.close();
        // A source that lacks this blob has not failed: it may have the blobs of another platform.
        if (!over.aborted && messageOf(error) !== noCopy().message) this.#failed.set(source, messageOf(error));
      }
    };
    const asked = [];
    for (const source of group) {
      if (over.aborted || this.#failed.has(source)) continue;
      asked.push(ask(source));
      await Promise.race([asked.at(-1), sleep(this.#clock, staggerMs, over).catch(() => {})]);
    }
    await Promise.all(asked);
    return winner;
  }

  async #sizeFrom(stream: BlobStream, { size }: WantedBlob): Promise<number> {
    const next = async (limitMs: number) => {
      const result = await deadline(this.#clock, limitMs, stream.messages().next(), silence);
      return result.done === true ? undefined : result.value;
    };
    const first = await next(answerLimitMs);
    const answer = first?.kind === 'blobQueued' ? await next(queuedLimitMs) : first;
    if (answer?.kind !== 'blob') throw silence();
    if (size === undefined ? answer.size <= manifestBytesMax : answer.size === size) return answer.size;
    throw new ClusterError('failed_precondition', 'its copy has a wrong size');
  }
}

class WrongBytes extends ClusterError {}
