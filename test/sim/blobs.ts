/** A host's blobs. Each step takes time, and a blob without a pin is gone at once. */
import { sleep } from '../../src/lib/clock.ts';
import { ClusterError } from '../../src/lib/errors.ts';
import { between } from '../../src/lib/random.ts';
import type { BlobStore } from '../../src/model/images/blob-store.ts';
import type { ProcessClock } from './process-clock.ts';
import type { World } from './world.ts';

const partBytes = 64 * 1024;

export class HostBlobs {
  readonly stored = new Map<string, Buffer>();
  /** Of the node's own images. */
  readonly own = new Map<string, Buffer>();
  readonly pins = new Map<string, Set<string>>();
  readonly unfinished = new Map<string, Uint8Array[]>();
  /** Of 100 GB. */
  freeBytes = 50e9;
  readBytes = 0;
  /** Sees each part that is read, and may change it. */
  onRead = (part: Buffer, _digest: string, _offset: number) => part;
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  get(digest: string): Buffer | undefined {
    return this.stored.get(digest) ?? this.own.get(digest);
  }

  wipe(): void {
    for (const map of [this.stored, this.own, this.pins, this.unfinished]) map.clear();
  }

  open(clock: ProcessClock): BlobStore {
    const later = <T>(work: () => T) => sleep(clock, between(this.#world.random, 0, 8)).then(work);
    const pin = (owner: string, digests: readonly string[]) =>
      later(() => void this.pins.set(owner, new Set([...(this.pins.get(owner) ?? []), ...digests])));
    return {
      pin,
      size: (digest) => later(() => this.get(digest)?.length),
      read: (digest, offset) => this.#read(digest, offset, () => later(() => {})),
      discard: (digest) => later(() => void (this.stored.delete(digest), this.own.delete(digest))),
      sweep: () => later(() => this.#collect()),
      owners: () => later(() => [...this.pins.keys()]),
      room: () => later(() => ({ freeBytes: this.freeBytes, totalBytes: 100e9 })),
      release: (owner) => later(() => (this.pins.delete(owner), this.unfinished.delete(owner), this.#collect())),
      write: async (owner) => {
        await pin(owner, []);
        const parts: Uint8Array[] = [];
        this.unfinished.set(owner, parts);
        return {
          append: (bytes) => later(() => void parts.push(bytes)),
          commit: (digest) => later(() => (this.stored.set(digest, Buffer.concat(parts)), this.#collect())),
          abort: () => later(() => void this.unfinished.delete(owner)),
        };
      },
    };
  }

  async *#read(digest: string, from: number, pause: () => Promise<void>): AsyncIterable<Uint8Array> {
    for (let offset = from; ; offset += partBytes) {
      await pause();
      const part = this.get(digest)?.subarray(offset, offset + partBytes);
      if (part === undefined) throw new ClusterError('not_found', `no blob ${digest}`);
      if (part.length === 0) return;
      this.readBytes += part.length;
      yield this.onRead(part, digest, offset);
    }
  }

  #collect(): void {
    const pinned = new Set([...this.pins.values()].flatMap((digests) => [...digests]));
    for (const digest of this.stored.keys()) if (!pinned.has(digest)) this.stored.delete(digest);
  }
}
