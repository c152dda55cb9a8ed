/**
 * The handlers that write the table `image`, which has the names of pushed images and the managers
 * that hold a copy.
 */

import { readLimit } from '../../access/view.ts';
import { pushedImage, shortName, usersByDigest, usersByReference } from '../../images/cluster-images.ts';
import { ownsImage } from '../../images/ownership.ts';
import { ClusterError, invalid } from '../../lib/errors.ts';
import { SerialQueues } from '../../lib/serial-queue.ts';
import { ownsName } from '../../model/access.ts';
import { covers, pushedImagesMax } from '../../model/images/image.ts';
import type { Image } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import type { Handler } from './context.ts';
import { wasJustRemoved } from './removed-names.ts';

const namesMax = 100;

/**
 * Serializes `recordImage` for each store. The transactions of two new images share no object, so
 * no conflict would keep both from taking the same name.
 */
const recording = new SerialQueues<ClusterView>();

export const recordImage: Handler<'image.record'> = (
  { store },
  { image, repository, names, nodeId, standsFor, builtFor },
) =>
  recording.run(store.view, () =>
    store.transact((tx) => {
      for (const other of [...tx.list('image')]) {
        const left = other.names.filter((name) => !names.includes(name));
        if (other.id !== image.id && left.length < other.names.length)
          tx.update('image', { ...other, names: left, renamedAt: tx.now });
      }
      const known = tx.get('image', image.id);
      const otherTags = known?.standsFor?.filter(({ name }) => name !== standsFor?.name) ?? [];
      const pushed = {
        repository,
        pushedAt: tx.now,
        names: [...new Set([...(known?.names ?? []), ...names])],
        ...(standsFor && { standsFor: [...otherTags, standsFor].slice(-namesMax) }),
        ...(builtFor !== undefined && { builtFor }),
      };
      if (pushed.names.length > namesMax) throw tooMany(`this image has ${namesMax} names`);
      if (known === undefined) {
        if (tx.count('image') >= pushedImagesMax) throw tooMany(`the cluster has ${pushedImagesMax} pushed images`);
        tx.create('image', { ...image, ...pushed, holders: [nodeId] });
        return {};
      }
      // A multi-platform index may be pushed again with other platforms.
      const added = image.platforms.filter((one) => !covers(known, { platforms: [one] }));
      const others = added.length > 0 ? [] : known.holders.filter((id) => id !== nodeId);
      const { builtFor: _, ...lasting } = known;
      tx.update('image', {
        ...lasting,
        ...pushed,
        platforms: [...known.platforms, ...added],
        totalBytes: Math.max(known.totalBytes, image.totalBytes),
        holders: covers(image, known) ? [...others, nodeId] : others,
      });
      return {};
    }),
  );

export const reportCopies: Handler<'image.report'> = async ({ store }, { nodeId, copies }) => {
  await store.batch(copies, (tx, copy) => {
    const image = tx.get('image', copy.id);
    if (image === undefined || covers(copy, image) === image.holders.includes(nodeId)) return;
    const others = image.holders.filter((id) => id !== nodeId);
    tx.update('image', { ...image, holders: covers(copy, image) ? [...others, nodeId] : others });
  });
  return {};
};

/**
 * Removes a pushed image. As in Docker, an image that has other names only loses this name. So does
 * an image that a limited access shares with another stack.
 */
export const removeImage: Handler<'image.remove'> = ({ store }, { name, pushedAt, limitedTo }) =>
  store.transact((tx) => {
    const tag = name.includes('@') ? '' : shortName(name);
    const named = pushedImage(tx, name);
    if (named === undefined && wasJustRemoved(store.view, tag, tx.now)) return { removed: [{ Untagged: tag }] };
    const image = named ?? byDigest(tx, name);
    if (pushedAt !== undefined && pushedAt !== image.pushedAt)
      throw new ClusterError('conflict', `image ${name} was pushed again`);
    const limit = limitedTo === undefined ? undefined : readLimit(tx, limitedTo);
    const mayDelete = (one: Image) => limit === undefined || ownsImage(tx, limit, one);
    const show = (service: string) => (limit === undefined || ownsName(limit, service) ? service : 'of another stack');
    if ((image.names.length > 1 || !mayDelete(image)) && image.names.includes(tag)) {
      const unpinned = [...usersByReference(tx)].filter(([one]) => !one.includes('@') && shortName(one) === tag);
      assertUnused(name, [...new Set(unpinned.flatMap(([, services]) => [...services].map(show)))]);
      tx.update('image', { ...image, names: image.names.filter((one) => one !== tag) });
      return { removed: [{ Untagged: tag }] };
    }
    const users = usersByDigest(tx);
    assertUnused(name, users.get(image.id) ?? []);
    tx.remove('image', image.id);
    for (const { digest } of image.platforms) {
      const part = tx.get('image', digest);
      if (part?.names.length === 0 && !users.has(digest) && mayDelete(part)) tx.remove('image', digest);
    }
    return { removed: [...image.names.map((Untagged) => ({ Untagged })), { Deleted: image.id }] };
  });

function byDigest(view: ClusterView, name: string): Image {
  const [, hex] = /^(?:sha256:)?([0-9a-f]{4,64})$/.exec(name) ?? [];
  const [id = '', second] = hex === undefined ? [] : view.idsByPrefix('image', `sha256:${hex}`, 2);
  if (second !== undefined) throw invalid(`several images begin with ${name}: give more digits`);
  const image = view.get('image', id);
  if (image !== undefined) return image;
  const advice = 'Only pushed images are removed by name: "tscluster image prune" removes pulled ones';
  throw new ClusterError('not_found', `No such image: ${name}. ${advice}`);
}

function assertUnused(name: string, services: readonly string[]): void {
  if (services.length === 0) return;
  throw new ClusterError(
    'conflict',
    `image ${name} is in use by service ${services.join(', ')}: it stays while a task or a revision in "tscluster service history" names it`,
  );
}

function tooMany(what: string): ClusterError {
  return new ClusterError('failed_precondition', `${what}: remove some with "tscluster image rm"`);
}
