/** The port `BlobStore` in a folder: `blobs/DIGEST`, and the empty pins `owners/OWNER/DIGEST`. */
import { createReadStream } from 'node:fs';
import { mkdir, open, readdir, rename, rm, stat, statfs, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { ClusterError } from '../lib/errors.ts';
import { SerialQueue } from '../lib/serial-queue.ts';
import type { BlobStore, BlobWriter, DiskRoom } from '../model/images/blob-store.ts';
import { isMissing } from '../worker/system/files.ts';

const unlessMissing = (error: unknown) => (isMissing(error) ? undefined : Promise.reject(error));

export class FolderBlobs implements BlobStore {
  readonly #blobs: string;
  readonly #owners: string;
  readonly #changes = new SerialQueue();

  constructor(dir: string) {
    this.#blobs = join(dir, 'blobs');
    this.#owners = join(dir, 'owners');
  }

  async size(digest: string): Promise<number | undefined> {
    return (await stat(join(this.#blobs, digest)).catch(unlessMissing))?.size;
  }

  async *read(digest: string, start: number): AsyncIterable<Uint8Array> {
    if ((await this.size(digest)) === undefined) throw new ClusterError('not_found', `no blob ${digest}`);
    yield* createReadStream(join(this.#blobs, digest), { start });
  }

  async write(owner: string): Promise<BlobWriter> {
    await this.pin(owner, []);
    const path = join(this.#owners, owner, 'unfinished');
    const file = await open(path, 'w');
    return {
      append: (bytes) => file.appendFile(bytes),
      commit: (digest) => file.close().then(() => rename(path, join(this.#blobs, digest))),
      abort: async () => void (await Promise.allSettled([file.close(), rm(path)])),
    };
  }

  discard(digest: string): Promise<void> {
    return rm(join(this.#blobs, digest), { force: true });
  }

  pin(owner: string, digests: readonly string[]): Promise<void> {
    return this.#changes.run(async () => {
      for (const dir of [this.#blobs, join(this.#owners, owner)]) await mkdir(dir, { recursive: true });
      for (const digest of digests) await writeFile(join(this.#owners, owner, digest), '');
    });
  }

  release(owner: string): Promise<void> {
    return this.#changes.run(async () => {
      const own = await readdir(join(this.#owners, owner)).catch(unlessMissing);
      if (own === undefined) return;
      await rm(join(this.#owners, owner), { recursive: true });
      const pinned = new Set((await readdir(this.#owners, { recursive: true })).map((path) => basename(path)));
      for (const digest of own) if (!pinned.has(digest)) await rm(join(this.#blobs, digest), { force: true });
    });
  }

  sweep(): Promise<void> {
    return this.#changes.idle();
  }

  async owners(): Promise<readonly string[]> {
    return (await readdir(this.#owners).catch(unlessMissing)) ?? [];
  }

  async room(): Promise<DiskRoom> {
    await mkdir(this.#blobs, { recursive: true });
    const { bavail, blocks, bsize } = await statfs(this.#blobs);
    return { freeBytes: bavail * bsize, totalBytes: blocks * bsize };
  }
}
