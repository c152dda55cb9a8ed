/** Removes the images of a removed stack from the managers, and their copies from the nodes. */

import { readLimit } from '../../access/view.ts';
import { chooseStackCopies, chooseStackImages, type StackImages } from '../../images/stack-images.ts';
import type { RemovedStackImages } from '../../model/messages/cluster-images.ts';
import type { ImageOnNode } from '../../model/messages/image.ts';
import type { Store } from '../store/port.ts';
import type { ControlApiOptions, Handler } from './context.ts';
import { listImages, removeFromNodes } from './images.ts';
import { rememberRemovedNames } from './removed-names.ts';

/** The most images in one transaction. */
const changesMax = 50;

export const removeStackImages: Handler<'stack.removeImages'> = async (options, { id, limitedTo }) => {
  const removed: string[] = [];
  for (;;) {
    const { leaving, warnings } = await removeSomePushed(options.store, id, limitedTo);
    for (const { image, names } of leaving)
      removed.push(...(names.length > 0 ? names : [`${image.repository}@${image.id}`]));
    if (leaving.length === changesMax) continue;
    return { Removed: removed, Warnings: warnings, ...(await removeCopies(options, id)) };
  }
};

async function removeSomePushed(store: Store, stack: string, limitedTo: string | undefined): Promise<StackImages> {
  const { now, ...done } = await store.transact((tx) => {
    const chosen = chooseStackImages(tx, stack, limitedTo === undefined ? undefined : readLimit(tx, limitedTo));
    const leaving = chosen.leaving.slice(0, changesMax);
    for (const { image, names, isDeleted } of leaving) {
      if (isDeleted) tx.remove('image', image.id);
      else tx.update('image', { ...image, names: image.names.filter((name) => !names.includes(name)) });
    }
    return { ...chosen, leaving, now: tx.now };
  });
  const names = done.leaving.flatMap((one) => one.names);
  rememberRemovedNames(store.view, names, now);
  return done;
}

async function removeCopies(
  options: ControlApiOptions,
  stack: string,
): Promise<Pick<RemovedStackImages, 'RemovedCopies' | 'BusyNodes' | 'NodeWarnings'>> {
  const listed = await listImages(options, {});
  const copies = chooseStackCopies(options.store.view, stack, listed.images);
  const removed = await removeFromNodes(options, copies);
  const formatKey = ({ nodeId, name }: ImageOnNode): string => `${nodeId} ${name}`;
  const gone = new Set(removed.images.map(formatKey));
  return {
    RemovedCopies: gone.size,
    BusyNodes: [...new Set(copies.filter((copy) => !gone.has(formatKey(copy))).map(({ hostname }) => hostname))],
    NodeWarnings: [...listed.warnings, ...removed.warnings],
  };
}
