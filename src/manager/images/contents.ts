/** What an image consists of, read from the blobs of this manager. */

import { buffer } from 'node:stream/consumers';
import { messageOf } from '../../lib/errors.ts';
import type { BlobStore } from '../../model/images/blob-store.ts';
import type { ImageSummary } from '../../model/images/image.ts';
import { declaredType, type Manifest, parseImageConfig, parseManifest } from '../../model/images/manifest.ts';
import { manifestBytesMax, PushError } from '../../model/messages/cluster-images.ts';

export interface Contents {
  readonly summary: ImageSummary;
  /** The sizes of the image's blobs, by digest. */
  readonly parts: ReadonlyMap<string, number>;
  /** Whether the manifest is an attestation, which describes a build and belongs in an index. */
  readonly isAttestation: boolean;
}

/** Platforms go into the store, so their words are bounded. */
const platformWord = /^[\w.-]{0,32}$/;

export async function readDocument(blobs: BlobStore, digest: string): Promise<Buffer> {
  const size = await blobs.size(digest);
  if (size === undefined) throw missing(digest);
  if (size > manifestBytesMax) throw new PushError('MANIFEST_INVALID', `${digest} is larger than 4 MiB`);
  return buffer(blobs.read(digest, 0));
}

export function manifestOf(body: Uint8Array): Manifest {
  return parsed(() => parseManifest(body, ''));
}

/**
 * Reads which blobs and platforms an image has, and checks that they are on this disk. An index may
 * lack platforms, but not all. A manifest may lack nothing. Errors: `PushError`.
 */
export async function contentsOf(blobs: BlobStore, id: string, isInIndex = false): Promise<Contents> {
  const body = await readDocument(blobs, id);
  const manifest = manifestOf(body);
  const parts = new Map([[id, body.length]]);
  const platforms = [];
  let isAttestation = false;
  if (manifest.kind === 'image') {
    for (const { digest, size } of [manifest.config, ...manifest.layers]) {
      if ((await blobs.size(digest)) !== size) throw missing(`${digest} with ${size} bytes`);
      parts.set(digest, size);
    }
    const config = await readDocument(blobs, manifest.config.digest);
    const { os, architecture, variant } = parsed(() => parseImageConfig(config));
    if (![os, architecture, variant].every((word) => platformWord.test(word)))
      throw new PushError('MANIFEST_INVALID', 'the config of the image names no valid platform');
    isAttestation = os === 'unknown' || manifest.layers[0]?.mediaType === 'application/vnd.in-toto+json';
    if (os !== '' && os !== 'unknown') platforms.push({ os, architecture, variant, digest: id });
  } else {
    if (isInIndex) throw new PushError('MANIFEST_INVALID', 'an index in an index is not supported');
    for (const { digest, size } of manifest.entries) {
      const child = parts.has(digest) ? undefined : await contentsOf(blobs, digest, true).catch(unlessIncomplete);
      if (child === undefined) continue;
      if (child.summary.size !== size) throw missing(`${digest} with ${size} bytes`);
      for (const part of child.parts) parts.set(...part);
      platforms.push(...child.summary.platforms);
    }
    if (platforms.length === 0)
      throw manifest.entries.every(({ digest }) => parts.has(digest))
        ? notAnImage()
        : missing('every platform of this index');
  }
  const totalBytes = [...parts.values()].reduce((sum, size) => sum + size, 0);
  const mediaType = declaredType(body, manifest);
  if (!/^[\w.+/-]{1,255}$/.test(mediaType)) throw new PushError('MANIFEST_INVALID', 'the media type is not valid');
  return { parts, isAttestation, summary: { id, mediaType, size: body.length, totalBytes, platforms } };
}

/**
 * Turns the error of an incomplete or invalid image into undefined, in a `catch`. Other errors,
 * such as those of the disk, are thrown again.
 */
export function unlessIncomplete(error: unknown): undefined {
  if (error instanceof PushError) return undefined;
  throw error;
}

function parsed<T>(parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    throw new PushError('MANIFEST_INVALID', messageOf(error).replace("the registry's", 'the'));
  }
}

export function notAnImage(): PushError {
  return new PushError(
    'MANIFEST_INVALID',
    'this names no platform, and the managers keep only images that can run: push signatures, charts and build caches to another registry',
  );
}

function missing(what: string): PushError {
  return new PushError('MANIFEST_BLOB_UNKNOWN', `this manager lacks ${what}: push the image again`);
}
