/** The leader removes expired images, and holders that are no managers any more. */

import { expiredImages, isOnAll } from '../../images/cluster-images.ts';
import type { Image } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { type ImagesOptions, managersOf } from './context.ts';

/**
 * The most changes of each kind in one transaction. The commit wakes the caller again for the rest.
 */
const changesMax = 50;

export async function cleanUp(options: ImagesOptions): Promise<void> {
  const { store, consensus, clock } = options;
  if (store.view.count('image') === 0) return;
  if (expiredImages(store.view, clock.now()).length + withoutSpareHolders(store.view, options).length === 0) return;
  await consensus.readBarrier(); // a new leader may not have applied the newest service yet
  await store.transact(
    (tx) => {
      for (const { id } of expiredImages(tx, tx.now).slice(0, changesMax)) tx.remove('image', id);
      for (const image of withoutSpareHolders(tx, options).slice(0, changesMax)) tx.update('image', image);
    },
    { by: 'cleanup' },
  );
}

function withoutSpareHolders(view: ClusterView, options: ImagesOptions): readonly Image[] {
  const managers = managersOf(options);
  return [...view.list('image')]
    .filter((image) => image.holders.length > managers.length && isOnAll(image, managers))
    .map((image) => ({ ...image, holders: managers.map(({ id }) => id) }));
}
