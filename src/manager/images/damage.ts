/** Finds the blobs that this manager's disk has damaged, and discards them. */

import { createHash } from 'node:crypto';
import { isKind, messageOf } from '../../lib/errors.ts';
import type { BlobStore } from '../../model/images/blob-store.ts';
import { discardIfDamaged } from '../../rpc/blobs.ts';
import { contentsOf } from './contents.ts';
import type { ImagesOptions } from './context.ts';

const scrubMs = 24 * 3600_000;

export class DamageWatch {
  /** The blob store, wrapped so that it checks each blob that is read from its start to its end. */
  readonly blobs: BlobStore;
  readonly #options: ImagesOptions;
  readonly #onLoss: () => void;
  readonly #checking = new Set<string>();
  #scrubAt: number;

  /** `onLoss` is called when some copies may not be whole any more. */
  constructor(options: ImagesOptions, onLoss: () => void) {
    const { blobs, clock } = options;
    this.#options = options;
    this.#onLoss = onLoss;
    this.#scrubAt = clock.now() + scrubMs;
    this.blobs = {
      read: (digest, offset) => (offset === 0 ? this.#read(digest) : blobs.read(digest, offset)),
      size: (digest) => blobs.size(digest),
      write: (owner) => blobs.write(owner),
      discard: (digest) => blobs.discard(digest),
      pin: (owner, digests) => blobs.pin(owner, digests),
      release: (owner) => blobs.release(owner),
      sweep: () => blobs.sweep(),
      owners: () => blobs.owners(),
      room: () => blobs.room(),
    };
  }

  /**
   * Reads and checks the pushed images once a day. Otherwise a damaged copy might go unnoticed
   * until it is the last one.
   */
  async scrubIfDue(signal: AbortSignal): Promise<void> {
    const { store, clock } = this.#options;
    if (clock.now() < this.#scrubAt || store.view.count('image') === 0) return;
    this.#scrubAt = clock.now() + scrubMs;
    const digests = new Set<string>();
    for (const { id } of [...store.view.list('image')]) {
      const contents = await contentsOf(this.blobs, id).catch(() => this.#onLoss());
      for (const digest of contents?.parts.keys() ?? []) digests.add(digest);
    }
    for (const digest of digests) if (!signal.aborted) await this.#check(digest);
  }

  async *#read(digest: string): AsyncIterable<Uint8Array> {
    const { blobs } = this.#options;
    const hash = createHash('sha256');
    let left = (await blobs.size(digest)) ?? 0;
    try {
      for await (const bytes of blobs.read(digest, 0)) {
        hash.update(bytes);
        left -= bytes.length;
        yield bytes;
      }
      left = 0;
    } catch (error) {
      if (isKind(error, 'not_found')) left = 0;
      throw error;
    } finally {
      // A reader may stop at the last byte, without asking for the end.
      if (left <= 0 && `sha256:${hash.digest('hex')}` !== digest) void this.#check(digest);
    }
  }

  async #check(digest: string): Promise<void> {
    const { blobs, log } = this.#options;
    if (this.#checking.has(digest)) return;
    this.#checking.add(digest);
    try {
      if (!(await discardIfDamaged(blobs, digest))) return;
      log.warn('discarded a damaged part of an image: check the disk of containerd', { digest });
      this.#onLoss();
    } catch (error) {
      log.warn('cannot check a part of an image', { digest, reason: messageOf(error) });
    } finally {
      this.#checking.delete(digest);
    }
  }
}
