/** The blobs of pushes that no manifest lists yet. Such a blob is released after an idle hour. */

import { abortable } from '../../lib/abortable.ts';
import { newId } from '../../lib/ids.ts';
import { SerialQueues } from '../../lib/serial-queue.ts';
import { fullBelowPercent, isDigest } from '../../model/images/blob-store.ts';
import { PushError } from '../../model/messages/cluster-images.ts';
import type { ImagesOptions } from './context.ts';
import { assertRoom, Intake } from './intake.ts';

interface Upload {
  readonly intake: Intake;
  readonly ended: AbortController;
  /** The request that is writing to the upload. */
  request?: Promise<unknown> | undefined;
}

const uploadsMax = 16;
const idleMs = 3600_000;
/**
 * An upload that is idle for this long makes room for a new one, so that interrupted pushes do not
 * block others for an hour.
 */
const giveWayMs = 60_000;

const getPinOwner = (digest: string) => `push-${digest.slice('sha256:'.length)}`;
const unknown = () => new PushError('BLOB_UPLOAD_UNKNOWN', 'this manager has no such upload: push the image again');

export class Uploads {
  readonly #options: ImagesOptions;
  /** The open uploads by id. The id is also the upload's owner in the blob store. */
  readonly #open = new Map<string, Upload>();
  /** When each owner in the blob store was last used, by the monotonic clock. */
  readonly #usedAt = new Map<string, number>();
  readonly #perOwner = new SerialQueues<string>();

  constructor(options: ImagesOptions) {
    this.#options = options;
  }

  async begin(): Promise<string> {
    const { random } = this.#options;
    await assertRoom(this.#options, fullBelowPercent);
    while (this.#open.size >= uploadsMax) {
      const idle = [...this.#open.keys()].find((id) => this.#idleMs(id) >= giveWayMs);
      if (idle === undefined)
        throw new PushError('TOOMANYREQUESTS', `this manager has ${uploadsMax} uploads: try again in a minute`);
      await this.end(idle);
    }
    const id = newId(random);
    this.#open.set(id, { intake: new Intake(this.#options, id, fullBelowPercent), ended: new AbortController() });
    this.#touch(id);
    return id;
  }

  size(id: string): number {
    return this.#get(id).intake.size;
  }

  async append(id: string, bytes: AsyncIterable<Uint8Array>): Promise<number> {
    const upload = this.#free(id);
    const { intake, ended } = upload;
    const parts = bytes[Symbol.asyncIterator]();
    let isStoring = false;
    const copy = async () => {
      for (;;) {
        const next = await abortable(parts.next(), ended.signal);
        if (next.done === true) return;
        this.#touch(id);
        isStoring = true;
        await intake.append(next.value);
        isStoring = false;
      }
    };
    try {
      upload.request = copy();
      await upload.request;
      return intake.size;
    } finally {
      upload.request = undefined;
      parts.return?.().catch(() => {});
      // A client can resume after its own failure, but not after a failure of the disk.
      if (isStoring) await this.end(id);
    }
  }

  async commit(id: string, digest: string): Promise<void> {
    const upload = this.#free(id);
    upload.request = upload.intake.commit(digest, () => this.pin(digest));
    await upload.request.finally(() => this.end(id));
  }

  async end(id: string): Promise<void> {
    const upload = this.#open.get(id);
    if (upload === undefined) return;
    this.#open.delete(id);
    upload.ended.abort(unknown());
    await upload.request?.catch(() => {});
    await upload.intake.close();
    void this.#release(id);
  }

  /**
   * Stores a manifest. This takes none of the limited uploads, so a push that has come so far is
   * not refused.
   */
  async put(digest: string, body: Uint8Array): Promise<void> {
    const { blobs } = this.#options;
    await this.pin(digest);
    await this.#perOwner.run(getPinOwner(digest), async () => {
      if ((await blobs.size(digest)) !== undefined) return;
      const intake = new Intake(this.#options, getPinOwner(digest), fullBelowPercent);
      try {
        await intake.append(body);
        await intake.commit(digest);
      } finally {
        await intake.close();
      }
    });
  }

  pin(digest: string): Promise<void> {
    const owner = getPinOwner(digest);
    this.#touch(owner);
    return this.#perOwner.run(owner, () => this.#options.blobs.pin(owner, [digest]));
  }

  /**
   * Releases the push's pins on blobs that an image keeps now, so that the image's removal frees
   * them at once.
   */
  handOver(digests: Iterable<string>): void {
    for (const owner of [...digests].map(getPinOwner)) if (this.#usedAt.has(owner)) void this.#release(owner);
  }

  /**
   * Releases what has been idle for an hour. `owners` are all owners on the disk. For the owners
   * that an earlier daemon has left, the hour begins now.
   */
  async expire(owners: readonly string[]): Promise<void> {
    for (const owner of owners) if (!isDigest(owner) && !this.#usedAt.has(owner)) this.#touch(owner);
    for (const owner of [...this.#usedAt.keys()])
      if (this.#idleMs(owner) >= idleMs) await (this.#open.has(owner) ? this.end(owner) : this.#release(owner));
  }

  close(): void {
    for (const id of [...this.#open.keys()]) void this.end(id);
  }

  /**
   * Releases an owner's blobs. A failure is ignored, because `expire` then finds the owner again.
   */
  #release(owner: string): Promise<void> {
    this.#usedAt.delete(owner);
    return this.#perOwner.run(owner, () => this.#options.blobs.release(owner)).catch(() => {});
  }

  #touch(owner: string): void {
    this.#usedAt.set(owner, this.#options.clock.monotonic());
  }

  #idleMs(owner: string): number {
    const now = this.#options.clock.monotonic();
    return now - (this.#usedAt.get(owner) ?? now);
  }

  #get(id: string): Upload {
    const upload = this.#open.get(id);
    if (upload === undefined) throw unknown();
    return upload;
  }

  #free(id: string): Upload {
    const upload = this.#get(id);
    if (upload.request !== undefined)
      throw new PushError('BLOB_UPLOAD_INVALID', 'another request writes to this upload');
    return upload;
  }
}
