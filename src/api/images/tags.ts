/** Says which image has a tag now. Nodes keep each image under the tag that it once had. Pure. */

import { shortName } from '../../images/cluster-images.ts';
import type { ClusterImageRow } from '../../model/messages/cluster-images.ts';
import { type ImageOnNode, imageIdOf } from '../../model/messages/image.ts';
import { shownImageName } from '../../model/values/image-reference.ts';

/**
 * Marks the images whose tag has moved on. The managers record the tags of pushed images. A tag of
 * a registry belongs to the image that reached the cluster last. Only an image's first copy counts
 * as its arrival.
 */
export function markLostTags(images: readonly ImageOnNode[], rows: readonly ClusterImageRow[]): readonly ImageOnNode[] {
  const pushed = new Map(rows.flatMap(({ names, digest }) => names.map((name) => [name, digest] as const)));
  const tagged = images.filter(({ name }) => shownImageName(name).tag !== undefined);
  const lost = [...Map.groupBy(tagged, ({ name }) => shortName(name))].flatMap(([name, all]) => {
    const holder = pushed.get(name) ?? findLastArrival(all.filter((image) => image.kept?.origin !== 'pushed'));
    return all.filter((image) => imageIdOf(image) !== holder);
  });
  const hasLost = new Set(lost);
  return images.map((image) => (hasLost.has(image) ? { ...image, hasLostTag: true } : image));
}

/** Returns the id of the image whose first copy is the newest. */
function findLastArrival(copies: readonly ImageOnNode[]): string | undefined {
  const oldestFirst = copies.toSorted((one, other) => one.storedAt - other.storedAt);
  return [...new Set(oldestFirst.map(imageIdOf))].at(-1);
}
