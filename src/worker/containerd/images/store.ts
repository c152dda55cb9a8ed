/**
 * Images on this node. Concurrent pulls of an image are shared. Pulled content belongs to a lease
 * until the image record refers to it: neither a crash nor containerd's garbage collector leaves
 * half an image.
 */

import { buffer } from 'node:stream/consumers';
import { abortable } from '../../../lib/abortable.ts';
import { BoundedCache } from '../../../lib/bounded-cache.ts';
import { ClusterError, isKind, messageOf } from '../../../lib/errors.ts';
import type { Log } from '../../../lib/log.ts';
import type { Random } from '../../../lib/random.ts';
import { SerialQueue, SerialQueues } from '../../../lib/serial-queue.ts';
import type { BlobStore } from '../../../model/images/blob-store.ts';
import type { ImageCopy } from '../../../model/images/image.ts';
import {
  canonicalName,
  familiarName,
  type ImageReference,
  parseImageReference,
} from '../../../model/values/image-reference.ts';
import { fromFirstSource } from '../../executor/image-sources.ts';
import type { Dependencies } from '../../executor/port.ts';
import { credentialsKey, type RegistryAuth } from '../../registry/auth.ts';
import { repeatLookup } from '../../registry/lookup-tries.ts';
import {
  chainIds,
  choosePlatform,
  type Descriptor,
  type ImageConfig,
  type ImagePlatform,
  type Manifest,
  parseImageConfig,
  parseManifest,
  sha256,
} from '../../registry/manifest.ts';
import { PullLimitError } from '../../registry/refusal.ts';
import type { Registry } from '../../registry/registry.ts';
import type { Containerd } from '../client.ts';
import { ImagesService } from '../gen/containerd/images.ts';
import type { Mount } from '../gen/containerd/types.ts';
import { ContentStore } from './content.ts';
import { withLease } from './content-lease.ts';
import { aboveReserve, type ReserveOptions } from './disk-reserve.ts';
import { Layers } from './layers.ts';
import { ImagePull, type ImageSource, managersSource, registrySource, type UnpackedImage } from './pull.ts';

export interface LocalImage extends UnpackedImage {
  readonly name: string;
  /** Digest of what the reference points to: an index or a manifest. */
  readonly digest: string;
}

export interface ResolvedImage extends Descriptor {
  /** Platforms the image runs on; empty = unspecified. */
  readonly platforms: readonly { readonly os: string; readonly architecture: string; readonly variant: string }[];
}

export interface ImageStoreOptions extends ReserveOptions {
  readonly containerd: Containerd;
  readonly registry: Registry;
  readonly blobs: BlobStore;
  readonly random: Random;
  readonly log: Log;
  readonly platform: ImagePlatform;
  snapshotter(): Promise<string>;
  /** Called when a pull has ended, with its error if it has failed. */
  pulled?(error?: unknown): void;
}

/** What a task knows of the managers' copy of its image. */
interface Managers {
  readonly copy?: ImageCopy | undefined;
  readonly fetch?: Dependencies['fromManagers'];
}

interface Pull {
  readonly done: Promise<LocalImage>;
  readonly controller: AbortController;
  waiting: number;
}

const cachedMax = 256;
const resolveTimeoutMs = 10_000;
/** How long the data of a failed pull is kept, so that the next try can continue with it. */
const unfinishedRetentionMs = 5 * 60_000;

export class ImageStore {
  readonly #options: ImageStoreOptions;
  readonly #content: ContentStore;
  readonly #layers: Layers;
  readonly #pulls = new Map<string, Pull>();
  readonly #removals = new SerialQueue();
  /** The parsed images by digest. A digest's content cannot change. */
  readonly #parsed = new BoundedCache<string, UnpackedImage>(cachedMax);
  readonly #resolved = new BoundedCache<string, ResolvedImage>(cachedMax);
  /**
   * Serialises the look-ups of each digest, because a deploy asks for the images of its services at
   * the same time.
   */
  readonly #resolving = new SerialQueues<string>();

  constructor(options: ImageStoreOptions) {
    this.#options = options;
    this.#content = new ContentStore(options.containerd, options.clock);
    this.#layers = new Layers({ ...options, content: this.#content });
  }

  /**
   * Pulls and unpacks the image if needed. Resolves tags at the registry, falling back to the local
   * image.
   */
  async ensure(
    image: string,
    auth: RegistryAuth | undefined,
    signal: AbortSignal,
    managers: Managers = {},
  ): Promise<LocalImage> {
    const reference = parseImageReference(image);
    const key = `${canonicalName(reference)} ${credentialsKey(auth)} ${managers.copy?.digest}`;
    const pull = this.#pulls.get(key) ?? this.#begin(key, reference, auth, managers);
    pull.waiting += 1;
    try {
      return await abortable(pull.done, signal);
    } finally {
      pull.waiting -= 1;
      if (pull.waiting === 0) {
        // A later task starts a new pull.
        this.#pulls.delete(key);
        pull.controller.abort(signal.reason);
      }
    }
  }

  /** Looks up the image's digest and platforms at its registry, in up to three tries. */
  async resolve(image: string, auth?: RegistryAuth, signal?: AbortSignal): Promise<ResolvedImage> {
    const reference = parseImageReference(image);
    return repeatLookup(this.#options, () => this.#lookUp(reference, auth, signal), signal);
  }

  /**
   * Looks up an image once. It fetches only manifests that it does not know yet: public registries
   * count a GET of a manifest as a pull, but not the HEAD for its digest.
   */
  async #lookUp(reference: ImageReference, auth?: RegistryAuth, signal?: AbortSignal): Promise<ResolvedImage> {
    const { registry } = this.#options;
    const target = await registry.resolve(reference, auth, signal);
    const { digest } = target;
    return this.#resolving.run(digest, async () => {
      const known = this.#resolved.get(digest);
      if (known !== undefined) return known;
      const stored = await this.#content.read(digest).catch(() => undefined);
      const { body, mediaType } =
        stored !== undefined && sha256(stored) === digest
          ? { ...target, body: stored }
          : await registry.manifest(reference, digest, auth, signal);
      const platforms = await this.#platforms(reference, parseManifest(body, mediaType), auth, signal);
      const resolved = { mediaType, digest, size: body.length, platforms };
      this.#resolved.set(digest, resolved);
      return resolved;
    });
  }

  /** Reads the config of a local image. Returns undefined if the image is gone. */
  async readConfig(digest: string): Promise<ImageConfig | undefined> {
    return (await this.#parse(digest, ''))?.config;
  }

  /** Deletes the image with this canonical name. A later `ensure` waits, and pulls it again. */
  async remove(name: string): Promise<void> {
    await this.#removals.run(() => this.#options.containerd.call(ImagesService.delete, { name, sync: true }));
  }

  /** Gives `work` the mounts of a read-only view of an image's files. */
  view<T>(chainId: string, snapshotter: string, work: (mounts: readonly Mount[]) => Promise<T>): Promise<T> {
    return this.#layers.view(chainId, snapshotter, work);
  }

  #begin(key: string, reference: ImageReference, auth: RegistryAuth | undefined, managers: Managers): Pull {
    const controller = new AbortController();
    const done = this.#ensure(reference, auth, controller.signal, managers);
    const pull: Pull = { done, controller, waiting: 0 };
    this.#pulls.set(key, pull);
    return pull;
  }

  async #ensure(
    reference: ImageReference,
    auth: RegistryAuth | undefined,
    signal: AbortSignal,
    { copy, fetch }: Managers,
  ): Promise<LocalImage> {
    await this.#removals.idle();
    const local = await this.#local(reference);
    const digest = reference.digest ?? copy?.digest;
    if (local !== undefined && digest === local.digest) return local;
    const registry = () => this.#fromRegistry(reference, auth, signal, local);
    if (digest === undefined || fetch === undefined) return registry();
    const managers = () => this.#pull(reference, digest, managersSource(fetch(digest)), signal);
    return fromFirstSource(familiarName(reference), copy, { managers, registry });
  }

  async #fromRegistry(
    reference: ImageReference,
    auth: RegistryAuth | undefined,
    signal: AbortSignal,
    local: LocalImage | undefined,
  ): Promise<LocalImage> {
    const { registry } = this.#options;
    const source = registrySource(registry, reference, auth);
    if (local === undefined) await registry.waitForTurn(reference, auth, signal);
    if (reference.digest !== undefined) return this.#pull(reference, reference.digest, source, signal);
    let target: Descriptor;
    try {
      target = await this.#resolveQuickly(reference, auth, { signal, impatient: local !== undefined });
    } catch (error) {
      if (local === undefined || signal.aborted) throw unavailableImage(reference, error);
      const fields = { image: familiarName(reference), error: messageOf(error) };
      this.#options.log.warn('registry does not answer for the image: using the one present', fields);
      return local;
    }
    if (local?.digest === target.digest) return local;
    return this.#pull(reference, target.digest, source, signal);
  }

  /** Resolves a tag at its registry, with a shorter timeout when a local image is available. */
  async #resolveQuickly(
    reference: ImageReference,
    auth: RegistryAuth | undefined,
    wait: { readonly signal: AbortSignal; readonly impatient: boolean },
  ): Promise<Descriptor> {
    const { registry, clock } = this.#options;
    if (!wait.impatient) return registry.resolve(reference, auth, wait.signal);
    const limit = new AbortController();
    const cancel = clock.timer(resolveTimeoutMs, () => limit.abort(new ClusterError('unavailable', 'timeout')));
    try {
      return await registry.resolve(reference, auth, AbortSignal.any([wait.signal, limit.signal]));
    } finally {
      cancel();
    }
  }

  /** Returns the local image, if it is complete. */
  async #local(reference: ImageReference): Promise<LocalImage | undefined> {
    const { containerd } = this.#options;
    try {
      const name = canonicalName(reference);
      const target = (await containerd.call(ImagesService.get, { name })).image?.target;
      if (target === undefined) return undefined;
      const parsed = await this.#parse(target.digest, target.mediaType);
      if (parsed === undefined || (parsed.chainId !== '' && !(await this.#layers.has(parsed.chainId))))
        return undefined;
      return { name, digest: target.digest, ...parsed };
    } catch (error) {
      if (isKind(error, 'not_found')) return undefined;
      throw error;
    }
  }

  async #parse(digest: string, mediaType: string): Promise<UnpackedImage | undefined> {
    const known = this.#parsed.get(digest);
    if (known !== undefined) return known;
    const body = await this.#content.read(digest);
    if (body === undefined) return undefined;
    const manifest = parseManifest(body, mediaType);
    if (manifest.kind === 'index') {
      const chosen = choosePlatform(manifest.entries, this.#options.platform);
      return this.#parse(chosen.digest, chosen.mediaType);
    }
    const configBody = await this.#content.read(manifest.config.digest);
    if (configBody === undefined) return undefined;
    const config = parseImageConfig(configBody);
    const parsed = { chainId: chainIds(config.diffIds).at(-1) ?? '', config };
    this.#parsed.set(digest, parsed);
    return parsed;
  }

  async #pull(
    reference: ImageReference,
    digest: string,
    source: ImageSource,
    signal: AbortSignal,
  ): Promise<LocalImage> {
    signal.throwIfAborted();
    this.#options.log.info('pulling image', { image: familiarName(reference), digest });
    return withLease({ ...this.#options, lingerMs: unfinishedRetentionMs }, async (lease) => {
      const parts = { ...this.#options, content: this.#content, layers: this.#layers };
      try {
        const image = await aboveReserve(parts, (full) =>
          new ImagePull(parts, { reference, source, lease, signal: AbortSignal.any([signal, full]) }).run(digest),
        );
        this.#options.pulled?.();
        return { name: canonicalName(reference), digest, ...image };
      } catch (error) {
        this.#options.pulled?.(error);
        throw unavailableImage(reference, error);
      }
    });
  }

  async #platforms(
    reference: ImageReference,
    manifest: Manifest,
    auth: RegistryAuth | undefined,
    signal: AbortSignal | undefined,
  ): Promise<ResolvedImage['platforms']> {
    if (manifest.kind === 'index') {
      return manifest.entries.flatMap((entry) =>
        entry.platform === undefined || entry.platform.os === 'unknown' ? [] : [entry.platform],
      );
    }
    if (manifest.config.size > 1024 * 1024) return [];
    const blob = this.#options.registry.blob(reference, manifest.config.digest, 0, auth, signal);
    const body = await buffer(blob).catch((error: unknown) => {
      // The registry has granted the manifest, so neither is the login refused nor the tag missing.
      const isRefusal = isKind(error, 'permission_denied') || isKind(error, 'not_found');
      throw isRefusal ? new ClusterError('unavailable', messageOf(error), { cause: error }) : error;
    });
    const config = parseImageConfig(body);
    if (config.os === '' || config.architecture === '') return [];
    return [{ os: config.os, architecture: config.architecture, variant: config.variant }];
  }
}

/** Prefixes retryable registry errors with Docker's `No such image: NAME`. */
function unavailableImage(reference: ImageReference, error: unknown): unknown {
  if (!(error instanceof ClusterError) || !error.retryable || error instanceof PullLimitError) return error;
  const text = `No such image: ${familiarName(reference)}: ${error.message}`;
  return new ClusterError(error.kind, text, { cause: error, retryable: error.retryable });
}
