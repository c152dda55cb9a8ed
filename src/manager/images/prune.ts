/** Removes dangling builds early. Any manager may, since each has its own disk. */
import { isKind } from '../../lib/errors.ts';
import { freePercent, shortBelowPercent } from '../../model/blob-store.ts';
import type { PrunedBuilds, PruneFilter } from '../../model/messages/cluster-images.ts';
import type { Image } from '../../model/objects.ts';
import { danglingImages, pushGraceMs } from '../../tasks/cluster-images.ts';
import { contentsOf, unlessIncomplete } from './contents.ts';
import type { ImagesOptions } from './context.ts';

export async function pruneIfShort(options: ImagesOptions): Promise<void> {
  const { store, blobs, clock } = options;
  if (store.view.count('image') === 0 || freePercent(await blobs.room()) >= shortBelowPercent) return;
  for (const image of selected(options, { until: clock.now() - pushGraceMs })) await remove(options, image, 'cleanup');
}

export async function pruneBuilds(options: ImagesOptions, filter: PruneFilter, by: string): Promise<PrunedBuilds> {
  const { store, blobs, consensus } = options;
  const partsOf = async ({ id }: Image) => (await contentsOf(blobs, id).catch(unlessIncomplete))?.parts ?? [];
  const names: string[] = [];
  const freed = new Map<string, number>();
  for (const image of selected(options, filter)) {
    const parts = await partsOf(image);
    if (!(await remove(options, image, by))) continue;
    names.push(nameOf(image));
    for (const [digest, size] of parts) freed.set(digest, size);
  }
  if (names.length === 0) return { names, freedBytes: 0 };
  await consensus.readBarrier();
  for (const kept of [...store.view.list('image')]) for (const [digest] of await partsOf(kept)) freed.delete(digest);
  return { names, freedBytes: [...freed.values()].reduce((sum, size) => sum + size, 0) };
}

function selected(
  { store, clock }: ImagesOptions,
  { until = Number.POSITIVE_INFINITY, digests }: PruneFilter,
): readonly Image[] {
  return danglingImages(store.view, clock.now()).filter(
    ({ id, pushedAt }) => pushedAt <= until && (digests?.includes(id) ?? true),
  );
}

/** False: the leader knows of a user or a later push, or has removed it already. */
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
