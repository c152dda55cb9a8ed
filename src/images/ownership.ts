/** Which pushed images a limited access may remove. Pure. */
import { type Limit, ownsName, ownsRepository } from '../model/access.ts';
import type { Image } from '../model/objects.ts';
import { shownImageName } from '../model/values/image-reference.ts';
import type { ClusterView } from '../model/view.ts';
import { usersByDigest } from './cluster-images.ts';

/**
 * Whether the image name belongs to one of the limit's stacks. A name with a digest never does,
 * because a digest would find its image under any name.
 */
export function ownsImageName(limit: Limit, name: string): boolean {
  return !name.includes('@') && ownsRepository(limit, shownImageName(name).repository);
}

/** Whether no other stack names or needs the image. Two stacks may build the very same image. */
export function ownsImage(view: ClusterView, limit: Limit, { id, repository, names, standsFor = [] }: Image): boolean {
  return (
    [repository, ...names, ...standsFor.map(({ name }) => name)].every((name) => ownsImageName(limit, name)) &&
    (usersByDigest(view).get(id) ?? []).every((service) => ownsName(limit, service))
  );
}
