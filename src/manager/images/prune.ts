/**
 * Removes dangling builds early when the disk is short of room. Any manager may do so, since each
 * has its own disk.
 */

import { danglingImages, pushGraceMs } from '../../images/cluster-images.ts';
import { isKind } from '../../lib/errors.ts';
import { freePercent, shortBelowPercent } from '../../model/images/blob-store.ts';
import type { PrunedBuilds, PruneFilter } from '../../model/messages/cluster-images.ts';
import type { Image } from '../../model/objects.ts';
import { contentsOf, unlessIncomplete } from './contents.ts';
import type { ImagesOptions } from './context.ts';
import type { Copies } from './copies.ts';

export async function pruneIfShort(options: ImagesOptions): Promise<void> {
  const { store, blobs, clock } = options;
  if (store.view.count('image') === 0 || freePercent(await blobs.room()) >= shortBelowPercent) return;
  for (const image of selected(options, { until: clock.now() - pushGraceMs })) await remove(options, image, 'cleanup');
}

/**
 * Removes the pushed images that the filter selects, and returns their names and the freed bytes.
 * The bytes are those of the blobs that have left this manager's disk, counted once for each
 * holder. The store cannot tell which blobs leave, because a node's own images may share them.
 */
export async function pruneBuilds(
  options: ImagesOptions,
  copies: Copies,
  filter: PruneFilter,
  by: string,
): Promise<PrunedBuilds> {
  const { blobs } = options;
  const removed: Image[] = [];
  const sizes = new Map<string, number>();
  for (const image of selected(options, filter)) {
    const contents = await contentsOf(blobs, image.id).catch(unlessIncomplete);
    if (!(await remove(options, image, by))) continue;
    removed.push(image);
    for (const [digest, size] of contents?.parts ?? []) sizes.set(digest, size * image.holders.length);
  }
  if (removed.length === 0) return { names: [], freedBytes: 0 };
  // The platforms of an index may be images of their own, which were removed with the index.
  await copies.release([
    ...new Set(removed.flatMap(({ id, platforms }) => [id, ...platforms.map(({ digest }) => digest)])),
  ]);
  await blobs.sweep();
  let freedBytes = 0;
  for (const [digest, size] of sizes) if ((await blobs.size(digest)) === undefined) freedBytes += size;
  return { names: removed.map(nameOf), freedBytes };
}

function selected(
  { store, clock }: ImagesOptions,
  { until = Number.POSITIVE_INFINITY, digests }: PruneFilter,
): readonly Image[] {
  return danglingImages(store.view, clock.now()).filter(
    ({ id, pushedAt }) => pushedAt <= until && (digests?.includes(id) ?? true),
  );
}

/**
 * Has the leader remove the image. Returns false if the leader knows of a service that uses it or
 * of a later push, or has removed it already.
 */
async function remove({ call }: ImagesOptions, image: Image, by: string): Promise<boolean> {
  try {
    await call('image.remove', { name: nameOf(image), pushedAt: image.pushedAt, by });
    return true;
  } catch (error) {
    if (isKind(error, 'conflict') || isKind(error, 'not_found')) return false;
    throw error;
  }
}

function nameOf({ repository, id }: Image): string {
  return `${repository}@${id}`;
}
