/** Pushed images as a tar archive of their blobs, for backups. The store has all the rest. */

import { archiveOf, readTar } from '../../lib/tar.ts';
import type { BlobStore } from '../../model/images/blob-store.ts';
import { covers, type Image } from '../../model/images/image.ts';
import { contentsOf, unlessIncomplete } from './contents.ts';
import type { Uploads } from './uploads.ts';

const folder = 'blobs/sha256/';

/** Lists the ids of the images that are not whole on this disk. */
export async function lackingImages(blobs: BlobStore, images: readonly Image[]): Promise<readonly string[]> {
  const lacking: string[] = [];
  for (const image of images) {
    const contents = await contentsOf(blobs, image.id).catch(unlessIncomplete);
    if (contents === undefined || !covers(contents.summary, image)) lacking.push(image.id);
  }
  return lacking;
}

export async function* packImages(blobs: BlobStore, ids: readonly string[]): AsyncGenerator<Uint8Array> {
  const sizes = new Map<string, number>();
  for (const id of ids) for (const part of (await contentsOf(blobs, id)).parts) sizes.set(...part);
  function* files() {
    for (const [digest, size] of sizes)
      yield { name: digest.replace('sha256:', folder), size, content: blobs.read(digest, 0) };
  }
  yield* archiveOf(files());
}

/**
 * Stores the archive's blobs that this disk lacks. As in a push, each blob is verified, and stays
 * for an hour unless an image keeps it.
 */
export async function unpackImages(
  blobs: BlobStore,
  uploads: Uploads,
  archive: AsyncIterable<Uint8Array>,
): Promise<void> {
  for await (const { entry, content } of readTar(archive)) {
    const digest = entry.name.replace(folder, 'sha256:');
    if ((await blobs.size(digest)) !== undefined) continue;
    const id = await uploads.begin();
    try {
      await uploads.append(id, content);
      await uploads.commit(id, digest);
    } finally {
      await uploads.end(id);
    }
  }
}
