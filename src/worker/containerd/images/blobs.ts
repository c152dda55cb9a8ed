/**
 * The port `BlobStore` on containerd's content store, which the node's own images share. An owner
 * is a flat lease: it keeps the blobs that it lists, but not the snapshots that they refer to.
 */
import { ClusterError, type ErrorKind, isKind } from '../../../lib/errors.ts';
import { type BlobStore, type BlobWriter, type DiskRoom, freePercent } from '../../../model/images/blob-store.ts';
import { noteUnusedBytes } from '../../../rpc/free-buffers.ts';
import type { NodeImages } from '../../executor/port.ts';
import type { Containerd } from '../client.ts';
import { ContentService, WriteAction } from '../gen/containerd/content.ts';
import { LeasesService } from '../gen/containerd/leases.ts';
import { inFlightMax, message, Writer } from './content.ts';
import { addToLease } from './content-lease.ts';

const ownerLabel = 'tscluster.owner';
/** containerd's streams have no back-pressure, so each call reads only this much. */
const readBytes = 512 * 1024;

/**
 * Returns the id of an owner's lease. containerd's ids have at most 76 characters, and no colon.
 */
const leaseOf = (owner: string) => `tsc-${owner.replace(':', '-')}`;

function unless(kind: ErrorKind): (error: unknown) => undefined {
  return (error) => {
    if (!isKind(error, kind)) throw error;
  };
}

export class ContainerdBlobs implements BlobStore {
  readonly #containerd: Containerd;
  readonly #images: Pick<NodeImages, 'disks'>;

  constructor(containerd: Containerd, images: Pick<NodeImages, 'disks'>) {
    this.#containerd = containerd;
    this.#images = images;
  }

  async size(digest: string): Promise<number | undefined> {
    return (await this.#containerd.call(ContentService.info, { digest }).catch(unless('not_found')))?.info?.size;
  }

  async *read(digest: string, from: number): AsyncIterable<Uint8Array> {
    const end = await this.size(digest);
    if (end === undefined) throw new ClusterError('not_found', `no blob ${digest}`);
    for (let offset = from; offset < end; offset += readBytes) {
      const size = Math.min(readBytes, end - offset);
      for await (const { data } of this.#containerd.stream(ContentService.read, { digest, offset, size })) yield data;
      noteUnusedBytes(size);
    }
  }

  /**
   * Starts writing a blob. One stream carries the whole blob, because containerd hashes all its
   * bytes again for each new stream.
   */
  async write(owner: string): Promise<BlobWriter> {
    await this.pin(owner, []);
    const ref = leaseOf(owner);
    const writer = new Writer(this.#containerd, { lease: ref });
    // A write at offset 0 also discards what a crash has left.
    let offset = 0;
    let isCommitted = false;
    return {
      append: async (bytes) => {
        const data = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
        writer.send(message({ ref, action: WriteAction.WRITE, offset, data }));
        offset += data.length;
        if (writer.inFlight >= inFlightMax) await writer.reply();
      },
      commit: async (expected) => {
        // An empty blob begins with a STAT. In a stream's first message, the expected digest would
        // stand for a blob of another namespace.
        if (offset === 0) writer.send(message({ ref, action: WriteAction.STAT }));
        writer.send(message({ ref, action: WriteAction.COMMIT, offset, total: offset, expected }));
        isCommitted = (await writer.drain().catch(unless('already_exists'))) !== undefined;
        await writer.finish();
      },
      abort: async () => {
        if (isCommitted) return;
        await writer.finish();
        await this.#containerd.call(ContentService.abort, { ref }).catch(() => {});
      },
    };
  }

  /**
   * Deletes a blob, and has containerd collect its garbage. Only a collection removes the file, and
   * containerd would prefer that file to a new one.
   */
  async discard(digest: string): Promise<void> {
    await this.#containerd.call(ContentService.delete, { digest }).catch(unless('not_found'));
    await this.sweep();
  }

  async sweep(): Promise<void> {
    await this.pin('sweep', []);
    await this.#containerd.call(LeasesService.delete, { id: leaseOf('sweep'), sync: true }).catch(unless('not_found'));
  }

  /**
   * Adds the blobs to the owner's lease. Reads the lease first, because each change costs
   * containerd a sync of its database.
   */
  async pin(owner: string, digests: readonly string[]): Promise<void> {
    const id = leaseOf(owner);
    const known = await this.#containerd.call(LeasesService.listResources, { id }).catch(unless('not_found'));
    if (known === undefined) {
      const labels = { 'containerd.io/gc.flat': 'true', [ownerLabel]: owner };
      await this.#containerd.call(LeasesService.create, { id, labels }).catch(unless('already_exists'));
    }
    const pinned = new Set(known?.resources.map((resource) => resource.id));
    for (const digest of digests)
      if (!pinned.has(digest)) await addToLease(this.#containerd, id, { id: digest, type: 'content' });
  }

  async release(owner: string): Promise<void> {
    await this.#containerd.call(LeasesService.delete, { id: leaseOf(owner), sync: false }).catch(unless('not_found'));
  }

  async owners(): Promise<readonly string[]> {
    const { leases } = await this.#containerd.call(LeasesService.list, { filters: [`labels."${ownerLabel}"`] });
    return leases.flatMap(({ labels }) => labels[ownerLabel] ?? []);
  }

  /**
   * Returns the room on the fullest disk with images. Where containerd's folders cannot be seen,
   * the data directory stands for them.
   */
  async room(): Promise<DiskRoom> {
    const all = await this.#images.disks();
    const disks = all.some(({ hasImages }) => hasImages) ? all.filter(({ hasImages }) => hasImages) : all;
    return disks.reduce((fullest, disk) => (freePercent(disk) < freePercent(fullest) ? disk : fullest));
  }
}
