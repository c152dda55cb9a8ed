/**
 * The only way by which the bytes of images reach a manager's disk. It verifies the bytes, and
 * leaves room for Raft's log.
 */

import { createHash } from 'node:crypto';
import { describeUnneededImages } from '../../images/unneeded.ts';
import { type BlobWriter, freePercent } from '../../model/images/blob-store.ts';
import { PushError } from '../../model/messages/cluster-images.ts';
import type { ImagesOptions } from './context.ts';

const checkEveryBytes = 4 * 1024 * 1024;

export async function assertRoom(
  { blobs, store, clock }: ImagesOptions,
  percent: number,
  comingBytes = 0,
): Promise<void> {
  const { freeBytes, totalBytes } = await blobs.room();
  if (freePercent({ freeBytes: freeBytes - comingBytes, totalBytes }) >= percent) return;
  throw new PushError(
    'DISK_FULL',
    `the image would leave less than ${percent}% of this manager's disk free: free some space (see "tscluster image ls" and "tscluster image prune")${describeUnneededImages(store.view, clock.now())}`,
  );
}

export class Intake {
  size = 0;
  readonly #options: ImagesOptions;
  readonly #owner: string;
  readonly #freePercent: number;
  readonly #hash = createHash('sha256');
  #writer: BlobWriter | undefined;
  #checkedUpTo = 0;

  constructor(options: ImagesOptions, owner: string, keepFreePercent: number) {
    this.#options = options;
    this.#owner = owner;
    this.#freePercent = keepFreePercent;
  }

  async append(bytes: Uint8Array): Promise<void> {
    if (this.size + bytes.length > this.#checkedUpTo) {
      await assertRoom(this.#options, this.#freePercent, bytes.length + checkEveryBytes);
      this.#checkedUpTo = this.size + bytes.length + checkEveryBytes;
    }
    await (await this.#open()).append(bytes);
    this.#hash.update(bytes);
    this.size += bytes.length;
  }

  /**
   * Verifies the bytes against the digest, and stores the blob. `pin` runs once the digest is known
   * to be right.
   */
  async commit(digest: string, pin?: () => Promise<void>): Promise<void> {
    const found = `sha256:${this.#hash.digest('hex')}`;
    if (found !== digest) throw new PushError('DIGEST_INVALID', `the bytes have the digest ${found}, not ${digest}`);
    await pin?.();
    await (await this.#open()).commit(digest);
  }

  /** Frees the bytes, unless they are committed. */
  async close(): Promise<void> {
    await this.#writer?.abort();
  }

  async #open(): Promise<BlobWriter> {
    this.#writer ??= await this.#options.blobs.write(this.#owner);
    return this.#writer;
  }
}
