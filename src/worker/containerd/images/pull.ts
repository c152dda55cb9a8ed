/**
 * One pull of an image: its manifest, config and layers from a source into containerd,
 * unpacked.
 */

import { buffer } from 'node:stream/consumers';
import { ClusterError, isKind } from '../../../lib/errors.ts';
import { Semaphore } from '../../../lib/semaphore.ts';
import type { BlobStore } from '../../../model/images/blob-store.ts';
import { canonicalName, type ImageReference } from '../../../model/values/image-reference.ts';
import { type BlobFetch, discardIfDamaged } from '../../../rpc/blobs.ts';
import type { RegistryAuth } from '../../registry/auth.ts';
import {
  chainIds,
  choosePlatform,
  type Descriptor,
  declaredType,
  type ImageConfig,
  type ImagePlatform,
  type Manifest,
  parseImageConfig,
  parseManifest,
} from '../../registry/manifest.ts';
import type { Registry } from '../../registry/registry.ts';
import type { Containerd } from '../client.ts';
import { ImagesService } from '../gen/containerd/images.ts';
import type { ContentStore } from './content.ts';
import { addToLease } from './content-lease.ts';
import { assertReserve, type ReserveOptions } from './disk-reserve.ts';
import type { Layers } from './layers.ts';

export interface ImagePullOptions extends ReserveOptions {
  readonly containerd: Containerd;
  readonly blobs: BlobStore;
  readonly content: ContentStore;
  readonly layers: Layers;
  readonly platform: ImagePlatform;
  snapshotter(): Promise<string>;
}

export interface ImageSource {
  /** Fetches a manifest, and verifies its digest. The media type may be empty. */
  manifest(digest: string, signal: AbortSignal): Promise<{ readonly body: Buffer; readonly mediaType: string }>;
  blob(blob: Pick<Descriptor, 'digest' | 'size'>, offset: number, signal: AbortSignal): AsyncIterable<Uint8Array>;
}

export function registrySource(
  registry: Registry,
  reference: ImageReference,
  auth: RegistryAuth | undefined,
): ImageSource {
  return {
    manifest: (digest, signal) => registry.manifest(reference, digest, auth, signal),
    async *blob({ digest }, offset, signal) {
      await registry.waitForTurn(reference, auth, signal);
      yield* registry.blob(reference, digest, offset, auth, signal);
    },
  };
}

export function managersSource(fetch: BlobFetch): ImageSource {
  return {
    manifest: async (digest, signal) => ({ body: await fetch.whole({ digest }, signal, buffer), mediaType: '' }),
    blob: (blob, offset, signal) => fetch.read(blob, offset, signal),
  };
}

export interface PullRequest {
  readonly reference: ImageReference;
  readonly source: ImageSource;
  /** Protects content from garbage collection until the image record refers to it. */
  readonly lease: string;
  readonly signal: AbortSignal;
}

/** An image that is unpacked here. */
export interface UnpackedImage {
  /** The snapshot that contains all layers. */
  readonly chainId: string;
  readonly config: ImageConfig;
}

interface Blob {
  readonly digest: string;
  readonly size: number;
  readonly kind: string;
  readonly labels: Readonly<Record<string, string>>;
}

/**
 * The label that says when an image was last used, in ms since the epoch. Only images that this
 * daemon pulled have the label, because only those can be pulled again.
 */
export const usedAtLabel = 'tscluster.used-at';
const layerFetchersMax = 3;

export class ImagePull {
  readonly #options: ImagePullOptions;
  readonly #request: PullRequest;

  constructor(options: ImagePullOptions, request: PullRequest) {
    this.#options = options;
    this.#request = request;
  }

  /**
   * Pulls and unpacks the image. `digest` is what the reference points to: an index or a manifest.
   */
  async run(digest: string): Promise<UnpackedImage> {
    const target = await this.#fetchManifest(digest);
    const image = await this.#fetchImage(target.manifest);
    await assertReserve(this.#options, 0);
    await this.#record(target.descriptor);
    return image;
  }

  /** Reads a manifest from the content store, or fetches and stores it. */
  async #fetchManifest(digest: string): Promise<{ manifest: Manifest; descriptor: Descriptor }> {
    const { content, platform } = this.#options;
    const { source, signal } = this.#request;
    const present = await content.read(digest);
    const fetched = present === undefined ? await source.manifest(digest, signal) : { body: present, mediaType: '' };
    const manifest = parseManifest(fetched.body, fetched.mediaType);
    const labels: Record<string, string> = { ...this.#sourceLabel() };
    if (manifest.kind === 'index') {
      labels['containerd.io/gc.ref.content.m.0'] = choosePlatform(manifest.entries, platform).digest;
    } else {
      labels['containerd.io/gc.ref.content.config'] = manifest.config.digest;
      for (const [at, layer] of manifest.layers.entries())
        labels[`containerd.io/gc.ref.content.l.${at}`] = layer.digest;
    }
    await this.#store({ digest, size: fetched.body.length, kind: 'manifest', labels }, fetched.body);
    const mediaType = fetched.mediaType === '' ? declaredType(fetched.body, manifest) : fetched.mediaType;
    return { manifest, descriptor: { mediaType, digest, size: fetched.body.length } };
  }

  async #fetchImage(manifest: Manifest): Promise<UnpackedImage> {
    const { content, platform } = this.#options;
    if (manifest.kind === 'index') {
      const chosen = choosePlatform(manifest.entries, platform);
      return this.#fetchImage((await this.#fetchManifest(chosen.digest)).manifest);
    }
    await this.#store({ ...manifest.config, kind: 'config', labels: this.#sourceLabel() });
    const body = await content.read(manifest.config.digest);
    if (body === undefined) throw new ClusterError('unavailable', 'the image config is gone');
    const config = parseImageConfig(body);
    if (config.diffIds.length !== manifest.layers.length) {
      throw new ClusterError('failed_precondition', 'the image has a different number of layers than its config says');
    }
    const chainId = await this.#fetchLayers(manifest.layers, config.diffIds);
    if (chainId !== '') {
      const key = `containerd.io/gc.ref.snapshot.${await this.#options.snapshotter()}`;
      await content.label(manifest.config.digest, { [key]: chainId }, this.#request.lease);
    }
    return { chainId, config };
  }

  /** Downloads a few layers at a time. Unpacks each once it and those below it are there. */
  async #fetchLayers(layers: readonly Descriptor[], diffIds: readonly string[]): Promise<string> {
    const { lease } = this.#request;
    const chain = chainIds(diffIds);
    const failed = new AbortController();
    const signal = AbortSignal.any([this.#request.signal, failed.signal]);
    const fetching = new Semaphore(layerFetchersMax);
    const labels = this.#sourceLabel();
    const fetched = layers.map((layer) =>
      fetching.run(() => this.#store({ ...layer, kind: 'layer', labels }, undefined, signal)),
    );
    for (const fetch of fetched) fetch.catch(() => {});
    try {
      for (const [at, layer] of layers.entries()) {
        await fetched[at];
        const ids = { diffId: diffIds[at] ?? '', chainId: chain[at] ?? '', parent: chain[at - 1] ?? '' };
        await this.#options.layers.unpack(layer, ids, { lease, signal }).catch(async (cause: unknown) => {
          if (signal.aborted || !(await discardIfDamaged(this.#options.blobs, layer.digest))) throw cause;
          throw new ClusterError('unavailable', `layer ${layer.digest} was damaged on this node's disk`, { cause });
        });
      }
    } catch (error) {
      failed.abort(error);
      await Promise.allSettled(fetched);
      throw error;
    }
    return chain.at(-1) ?? '';
  }

  async #store(blob: Blob, body?: Uint8Array, signal = this.#request.signal): Promise<void> {
    const { content } = this.#options;
    const { lease } = this.#request;
    const { digest, size, kind, labels } = blob;
    const open = (offset: number) =>
      body === undefined ? this.#download(blob, offset, signal) : once(body.subarray(offset));
    await addToLease(this.#options.containerd, lease, { id: digest, type: 'content' });
    await content.write({ digest, size, ref: `${kind}-${digest}`, labels, open }, { lease, signal });
  }

  async *#download(blob: Blob, offset: number, signal: AbortSignal): AsyncIterable<Uint8Array> {
    await assertReserve(this.#options, blob.size - offset);
    yield* this.#request.source.blob(blob, offset, signal);
  }

  async #record(target: Descriptor): Promise<void> {
    const { containerd, clock } = this.#options;
    const name = canonicalName(this.#request.reference);
    const image = { name, labels: { [usedAtLabel]: String(clock.now()) }, target: { ...target, annotations: {} } };
    try {
      await containerd.call(ImagesService.create, { image });
    } catch (error) {
      if (!isKind(error, 'already_exists')) throw error;
      await containerd.call(ImagesService.update, { image, updateMask: ['target', `labels.${usedAtLabel}`] });
    }
  }

  #sourceLabel(): Record<string, string> {
    const { registry, repository } = this.#request.reference;
    return { [`containerd.io/distribution.source.${registry.replace(/:\d+$/, '')}`]: repository };
  }
}

async function* once(data: Uint8Array): AsyncIterable<Uint8Array> {
  if (data.length > 0) yield data;
}
