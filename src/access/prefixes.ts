/**
 * Finds what an access would own because of its name, although it belongs to another stack. Pure.
 */

import { pushedImage } from '../images/cluster-images.ts';
import { type Limit, ownsName, ownsRepository } from '../model/access.ts';
import { imageIn } from '../model/releases/image-pin.ts';
import { stackLabel } from '../model/services/labels.ts';
import { shownImageName } from '../model/values/image-reference.ts';
import type { ClusterView } from '../model/view.ts';
import { isFolderOf } from '../model/volumes/folder-names.ts';
import { listForeignSpecs } from './needs.ts';

/**
 * Names the first service, image or volume of another stack that the new `stacks` of the limit
 * would cover.
 */
export function findCoveredName(view: ClusterView, limit: Limit, stacks: readonly string[]): string | undefined {
  const added = { stacks, grants: [] };
  for (const spec of listForeignSpecs(view, limit)) {
    if (ownsName(added, spec.Name)) return `service ${spec.Name}`;
    const { repository } = shownImageName(imageIn(spec));
    if (ownsRepository(added, repository) && pushedImage(view, imageIn(spec)) === undefined)
      return `the image ${repository} of service ${spec.Name}`;
    const stack = spec.Labels[stackLabel];
    const folder = spec.TaskTemplate.ContainerSpec.Mounts?.find(
      ({ Source = '' }) => stack !== undefined && ownsName(added, Source) && isFolderOf(stack, Source),
    );
    if (folder !== undefined) return `the volume ${folder.Source} of service ${spec.Name}`;
  }
  // Of a removed stack, only the names of its slots are left.
  for (const { volume, slots } of [...view.list('node')].flatMap(({ claims = [] }) => claims)) {
    if (!ownsName(added, volume) || slots.some((slot) => ownsName(limit, slot))) continue;
    const stack = slots.flatMap(listPossibleStacks).find((one) => isFolderOf(one, volume));
    if (stack !== undefined) return `the volume ${volume}, which the stack ${stack} has left,`;
  }
  return undefined;
}

/**
 * Lists the stacks that a slot's name may belong to. Any underscore may be the one that ends the
 * name of the stack.
 */
function listPossibleStacks(slot: string): readonly string[] {
  return Array.from(slot.matchAll(/_/g), ({ index }) => slot.slice(0, index));
}
