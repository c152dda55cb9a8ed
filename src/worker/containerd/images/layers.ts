/** Image layers as containerd's snapshots: unpacked once, then shared by images and containers. */
import { ClusterError, isKind, messageOf } from '../../../lib/errors.ts';
import { newId } from '../../../lib/ids.ts';
import { SerialQueues } from '../../../lib/serial-queue.ts';
import type { Descriptor } from '../../registry/manifest.ts';
import { DiffService } from '../gen/containerd/diff.ts';
import { SnapshotsService } from '../gen/containerd/snapshots.ts';
import type { Mount } from '../gen/containerd/types.ts';
import type { ContentStore } from './content.ts';
import { addToLease, type LeaseOptions, withLease } from './content-lease.ts';

export interface LayersOptions extends LeaseOptions {
  readonly content: ContentStore;
  snapshotter(): Promise<string>;
}

export interface LayerIds {
  /** Digest of the unpacked layer. */
  readonly diffId: string;
  /** Name of the snapshot with this layer and all below it. */
  readonly chainId: string;
  /** Chain id of the layers below; empty = none. */
  readonly parent: string;
}

interface Unpacking {
  readonly lease: string;
  readonly signal: AbortSignal;
}

const applyTimeoutMs = 30 * 60_000;

/**
 * Rethrows the error of a new snapshot on an image's layers. If another pull has just moved the
 * image's tag, containerd may have collected them. The next try pulls again.
 */
export function throwSnapshotError(cause: unknown): never {
  if (!isKind(cause, 'not_found')) throw cause;
  throw new ClusterError('unavailable', `the image was replaced or removed after its pull: ${messageOf(cause)}`, {
    cause,
  });
}

export class Layers {
  readonly #options: LayersOptions;
  /** Serialised by chain id, so that concurrent pulls unpack a shared layer once. */
  readonly #unpacking = new SerialQueues<string>();

  constructor(options: LayersOptions) {
    this.#options = options;
  }

  async has(chainId: string): Promise<boolean> {
    const snapshotter = await this.#options.snapshotter();
    try {
      await this.#options.containerd.call(SnapshotsService.stat, { snapshotter, key: chainId });
      return true;
    } catch (error) {
      if (isKind(error, 'not_found')) return false;
      throw error;
    }
  }

  /** Gives `work` the mounts of a read-only view of an image's files. */
  view<T>(chainId: string, snapshotter: string, work: (mounts: readonly Mount[]) => Promise<T>): Promise<T> {
    const { containerd, random } = this.#options;
    return withLease(this.#options, async (lease) => {
      const key = `view-${newId(random)}`;
      const view = { snapshotter, key, parent: chainId, labels: {} };
      const { mounts } = await containerd.call(SnapshotsService.view, view, { lease }).catch(throwSnapshotError);
      try {
        return await work(mounts);
      } finally {
        await containerd.call(SnapshotsService.remove, { snapshotter, key }).catch(() => {});
      }
    });
  }

  /**
   * Unpacks a layer in containerd's content store, on top of its parent. Does nothing if the layer
   * is already unpacked.
   */
  unpack(layer: Descriptor, ids: LayerIds, options: Unpacking): Promise<void> {
    return this.#unpacking.run(ids.chainId, () => this.#unpack(layer, ids, options));
  }

  async #unpack(layer: Descriptor, ids: LayerIds, options: Unpacking): Promise<void> {
    const { containerd, content, random } = this.#options;
    const { lease } = options;
    const snapshotter = await this.#options.snapshotter();
    await addToLease(containerd, lease, { id: ids.chainId, type: `snapshots/${snapshotter}` });
    if (await this.has(ids.chainId)) return;
    const key = `extract-${newId(random)} ${ids.chainId}`;
    const labels = { 'containerd.io/snapshot.ref': ids.chainId };
    const prepare = { snapshotter, key, parent: ids.parent, labels };
    const { mounts } = await containerd.call(SnapshotsService.prepare, prepare, { lease });
    try {
      await this.#apply(layer, mounts, ids, options);
      await containerd.call(SnapshotsService.commit, { snapshotter, name: ids.chainId, key, labels: {} }, { lease });
    } catch (error) {
      await containerd.call(SnapshotsService.remove, { snapshotter, key }).catch(() => {});
      if (!isKind(error, 'already_exists')) throw error;
    }
    await content.label(layer.digest, { 'containerd.io/uncompressed': ids.diffId }, lease);
  }

  async #apply(layer: Descriptor, mounts: Mount[], ids: LayerIds, options: Unpacking): Promise<void> {
    const diff = { ...layer, annotations: {} };
    const call = { ...options, timeoutMs: applyTimeoutMs };
    const { applied } = await this.#options.containerd.call(DiffService.apply, { diff, mounts }, call);
    if (applied?.digest === ids.diffId) return;
    const text = `layer ${layer.digest} unpacks to ${applied?.digest ?? 'nothing'}, its image says ${ids.diffId}`;
    throw new ClusterError('failed_precondition', text);
  }
}
