/** Which images leave the cluster with a stack. Pure. */

import { type Limit, ownsName } from '../model/access.ts';
import type { ImageOnNode } from '../model/messages/image.ts';
import type { Image } from '../model/objects.ts';
import { familiarName, parseImageReference, shownImageName } from '../model/values/image-reference.ts';
import type { ClusterView } from '../model/view.ts';
import { shortName, usersByDigest, usersByReference } from './cluster-images.ts';
import { ownsImage } from './ownership.ts';

export interface LeavingImage {
  readonly image: Image;
  /** The names that the image loses. */
  readonly names: readonly string[];
  /** False: the image stays under its other names, or for another stack. */
  readonly isDeleted: boolean;
}

export interface StackImages {
  readonly leaving: readonly LeavingImage[];
  /** Says for each image that stays which services need it. */
  readonly warnings: readonly string[];
}

/**
 * Decides on the pushed images named `STACK/…`. A tag stays while any spec has it, even with an
 * earlier digest: the next deploy of that spec would otherwise ask a registry for the name.
 */
export function chooseStackImages(view: ClusterView, stack: string, limit: Limit | undefined): StackImages {
  const isOwn = (name: string): boolean => name.startsWith(`${stack}/`);
  const byDigest = usersByDigest(view);
  const byTag = Map.groupBy(usersByReference(view), ([reference]) => shortName(reference));
  const leaving: LeavingImage[] = [];
  const warnings: string[] = [];
  for (const image of view.list('image')) {
    const own = image.names.filter(isOwn);
    if (own.length === 0 && (image.names.length > 0 || !isOwn(image.repository))) continue;
    const hasOtherNames = own.length < image.names.length;
    // Two stacks may build the very same image, which the other one then needs under its own name.
    const digestUsers = hasOtherNames ? [] : (byDigest.get(image.id) ?? []);
    const names: string[] = [];
    for (const name of own) {
      const users = [...digestUsers, ...(byTag.get(name) ?? []).flatMap(([, services]) => [...services])];
      if (users.length === 0) names.push(name);
      else warnings.push(describeStaying(name, users, limit));
    }
    if (own.length === 0 && digestUsers.length > 0)
      warnings.push(describeStaying(`${image.repository}@${image.id}`, digestUsers, limit));
    const isUnused = names.length === image.names.length && !byDigest.has(image.id);
    const isDeleted = isUnused && (limit === undefined || ownsImage(view, limit, image));
    if (isDeleted || names.length > 0) leaving.push({ image, names, isDeleted });
  }
  return { leaving, warnings };
}

function describeStaying(name: string, users: readonly string[], limit: Limit | undefined): string {
  const shown = users.map((user) => (limit === undefined || ownsName(limit, user) ? user : 'of another stack'));
  return `image ${name} stays, because it is in use by service ${[...new Set(shown)].sort().join(', ')}`;
}

/**
 * Selects the nodes' copies named `STACK/…` that no spec names. An imported image stays, because
 * the cluster has not put it there, and it may exist nowhere else.
 */
export function chooseStackCopies(
  view: ClusterView,
  stack: string,
  copies: readonly ImageOnNode[],
): readonly ImageOnNode[] {
  const named = new Set([...usersByReference(view).keys()].map(spellAlike));
  return copies.filter(
    ({ name, usedAt }) =>
      shownImageName(name).repository.startsWith(`${stack}/`) && usedAt !== undefined && !named.has(spellAlike(name)),
  );
}

/** Gives all spellings of a reference one form. */
function spellAlike(reference: string): string {
  try {
    return familiarName(parseImageReference(reference));
  } catch {
    return reference;
  }
}
