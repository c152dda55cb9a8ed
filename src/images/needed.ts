/** Which images the cluster needs. Pure. */

import type { TaskSpec } from '../model/spec.ts';
import { canonicalName, parseImageReference } from '../model/values/image-reference.ts';
import type { ClusterView } from '../model/view.ts';

/** The name under which nodes store the image of this spec. */
export function imageNameOf({ ContainerSpec: { Image: image } }: TaskSpec): string {
  try {
    return canonicalName(parseImageReference(image));
  } catch {
    return image; // no node can have pulled an invalid name
  }
}

/**
 * Maps the images of each service's last two specs to the names of those services. Every node keeps
 * these images, even without a task of the service: failover and rollback must not depend on the
 * registry.
 */
export function neededImages(view: Pick<ClusterView, 'list'>): ReadonlyMap<string, ReadonlySet<string>> {
  const needed = new Map<string, Set<string>>();
  for (const { spec, previousSpec = spec } of view.list('service')) {
    for (const { TaskTemplate } of new Set([spec, previousSpec])) {
      const name = imageNameOf(TaskTemplate);
      needed.getOrInsertComputed(name, () => new Set()).add(spec.Name);
    }
  }
  return needed;
}
