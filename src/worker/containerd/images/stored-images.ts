/** The port `NodeImages` on containerd: which images this node has, and the space they take. */
import { stat, statfs } from 'node:fs/promises';
import { BoundedCache } from '../../../lib/bounded-cache.ts';
import { isKind } from '../../../lib/errors.ts';
import {
  describeImage,
  detailsToSend,
  type ImageDetails,
  type ImageInventory,
  imagesMax,
  type StoredImage,
} from '../../../model/messages/image.ts';
import type { DiskSpace, NodeImages } from '../../executor/port.ts';
import { chainIds, choosePlatform, hostPlatform, parseImageConfig, parseManifest } from '../../registry/manifest.ts';
import { isMissing } from '../../system/files.ts';
import type { ExecutorContext } from '../context.ts';
import { ContentService } from '../gen/containerd/content.ts';
import { ImagesService } from '../gen/containerd/images.ts';
import { IntrospectionService } from '../gen/containerd/introspection.ts';
import { SnapshotsService } from '../gen/containerd/snapshots.ts';
import { ContentStore } from './content.ts';
import { usedAtLabel } from './pull.ts';

/** Bytes by blob and by snapshot. */
type Parts = ReadonlyMap<string, number>;
const snapshotMark = 'snapshot ';

interface Contents {
  readonly parts: Parts;
  readonly details: ImageDetails;
}

export class StoredImages implements NodeImages {
  readonly #context: ExecutorContext;
  readonly #stateDir: string;
  readonly #content: ContentStore;
  /** By the image's digest. */
  readonly #contents = new BoundedCache<string, Contents>(imagesMax);
  #folders: readonly Pick<DiskSpace, 'path' | 'hasImages'>[] | undefined;

  constructor(context: ExecutorContext, stateDir: string) {
    this.#context = context;
    this.#stateDir = stateDir;
    this.#content = new ContentStore(context.containerd, context.clock);
  }

  async list(): Promise<readonly StoredImage[]> {
    const { images } = await this.#context.containerd.call(ImagesService.list, { filters: [] });
    return images.map(({ name, target, labels, createdAt }) => {
      const usedAt = labels[usedAtLabel] ?? '';
      const image = { name, digest: target?.digest ?? '', storedAt: (createdAt?.seconds ?? 0) * 1000 };
      return /^\d{1,14}$/.test(usedAt) ? { ...image, usedAt: Number(usedAt) } : image;
    });
  }

  async measure(): Promise<ImageInventory> {
    const all = new Map<string, number>();
    const images = [];
    const details = [];
    for (const image of (await this.list()).slice(0, imagesMax)) {
      // An imported image may be incomplete, or for another platform. It is listed without a size.
      const contents = await this.#contentsOf(image.digest).catch(() => undefined);
      const parts: Parts = contents?.parts ?? new Map();
      if (contents !== undefined) details.push(contents.details);
      for (const [id, bytes] of parts) all.set(id, bytes);
      images.push({ ...image, sizeBytes: sum(parts) });
    }
    return { images, details: detailsToSend(details), totalBytes: sum(all) };
  }

  async markUsed(name: string): Promise<void> {
    const { containerd, clock } = this.#context;
    // containerd 1.7 crashes on an image without a target, even though the mask leaves it out.
    const target = { mediaType: '', digest: '', size: 0, annotations: {} };
    const image = { name, target, labels: { [usedAtLabel]: String(clock.now()) } };
    await containerd.call(ImagesService.update, { image, updateMask: [`labels.${usedAtLabel}`] });
  }

  remove(name: string): Promise<void> {
    return this.#context.images.remove(name);
  }

  async measureFreed(digests: readonly string[], removal: () => Promise<void>): Promise<number> {
    const parts = new Map<string, number>();
    for (const digest of digests) {
      const contents = await this.#contentsOf(digest).catch(() => undefined);
      for (const [id, bytes] of contents?.parts ?? []) if (await this.#has(id)) parts.set(id, bytes);
    }
    await removal();
    for (const id of [...parts.keys()]) if (await this.#has(id)) parts.delete(id);
    return sum(parts);
  }

  async #has(part: string): Promise<boolean> {
    const { containerd } = this.#context;
    const [snapshotter, key] = [await this.#context.snapshotter(), part.slice(snapshotMark.length)];
    try {
      if (part.startsWith(snapshotMark)) await containerd.call(SnapshotsService.usage, { snapshotter, key });
      else await containerd.call(ContentService.info, { digest: part });
      return true;
    } catch (error) {
      if (isKind(error, 'not_found')) return false;
      throw error;
    }
  }

  async disks(): Promise<readonly DiskSpace[]> {
    this.#folders ??= await this.#findFolders();
    return Promise.all(
      this.#folders.map(async (folder) => {
        const { bavail, blocks, bsize } = await statfs(folder.path);
        return { ...folder, freeBytes: bavail * bsize, totalBytes: blocks * bsize };
      }),
    );
  }

  /** Finds one folder on each file system that has the data directory or containerd's images. */
  async #findFolders() {
    const filters = ['type==io.containerd.content.v1', `id=="${await this.#context.snapshotter()}"`];
    const { plugins } = await this.#context.containerd.call(IntrospectionService.plugins, { filters });
    const byDevice = new Map<number, Pick<DiskSpace, 'path' | 'hasImages'>>();
    for (const path of [this.#stateDir, ...plugins.flatMap((plugin) => plugin.exports['root'] ?? [])]) {
      try {
        const { dev } = await stat(path);
        byDevice.set(dev, { path: byDevice.get(dev)?.path ?? path, hasImages: path !== this.#stateDir });
      } catch (error) {
        if (!isMissing(error)) throw error; // containerd may be in another mount namespace
      }
    }
    return [...byDevice.values()];
  }

  async #contentsOf(digest: string): Promise<Contents> {
    const contents = this.#contents.get(digest) ?? (await this.#readContents(digest));
    this.#contents.set(digest, contents);
    return contents;
  }

  async #readContents(digest: string, manifestDigest = digest): Promise<Contents> {
    const read = async (blob: string) => (await this.#content.read(blob)) ?? new Uint8Array();
    const manifest = parseManifest(await read(manifestDigest), '');
    if (manifest.kind === 'index') {
      return this.#readContents(digest, choosePlatform(manifest.entries, hostPlatform(this.#context.host.arch)).digest);
    }
    const parts = new Map([manifest.config, ...manifest.layers].map((blob) => [blob.digest, blob.size]));
    const snapshotter = await this.#context.snapshotter();
    const details = describeImage(digest, parseImageConfig(await read(manifest.config.digest)));
    for (const key of chainIds(details.diffIds)) {
      try {
        const { size } = await this.#context.containerd.call(SnapshotsService.usage, { snapshotter, key });
        parts.set(snapshotMark + key, size);
      } catch (error) {
        if (!isKind(error, 'not_found')) throw error;
      }
    }
    return { parts, details };
  }
}

function sum(parts: Parts): number {
  return [...parts.values()].reduce((total, bytes) => total + bytes, 0);
}
