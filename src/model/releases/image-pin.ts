/** What becomes of a service's digest when its registry cannot be asked. Pure. */

import type { Platform, ServiceSpec } from '../spec.ts';
import { canonicalName, parseImageReference } from '../values/image-reference.ts';

/**
 * Returns the image's canonical name without a digest, which is the same for all spellings of a
 * tag. An invalid name is returned unchanged.
 */
export function tagOf(image: string): string {
  try {
    return canonicalName({ ...parseImageReference(image), digest: undefined });
  } catch {
    return image;
  }
}

/** Returns the canonical name without its tag and digest. */
export function getRepository(image: string): string {
  return tagOf(image).replace(/:[^/:]*$/, '');
}

/** Whether the name begins with the host of a registry. An invalid name does not. */
export function hasRegistryHost(image: string): boolean {
  try {
    return image.startsWith(`${parseImageReference(image).registry}/`);
  } catch {
    return false;
  }
}

export function imageIn(spec: ServiceSpec): string {
  return spec.TaskTemplate.ContainerSpec.Image;
}

export function digestIn(image: string): string | undefined {
  return image.split('@')[1];
}

/**
 * Returns `spec` with the digest and the platforms of `current`. Returns undefined unless `spec`
 * names only the tag that `current` has pinned.
 */
export function keepingPin(spec: ServiceSpec, current: ServiceSpec | undefined): ServiceSpec | undefined {
  if (current === undefined) return undefined;
  const [wanted, pinned] = [spec.TaskTemplate.ContainerSpec.Image, current.TaskTemplate.ContainerSpec.Image];
  if (wanted.includes('@') || !pinned.includes('@') || tagOf(wanted) !== tagOf(pinned)) return undefined;
  return withImage(spec, pinned, current.TaskTemplate.Placement?.Platforms);
}

export function describeStayingPin({ Name, TaskTemplate }: ServiceSpec): string {
  return `service ${Name} keeps its image ${TaskTemplate.ContainerSpec.Image} on all nodes`;
}

/** Returns the spec with another image. Without `platforms`, the platforms of `spec` stay. */
export function withImage(spec: ServiceSpec, image: string, platforms: readonly Platform[] = []): ServiceSpec {
  const { TaskTemplate: task } = spec;
  return {
    ...spec,
    TaskTemplate: {
      ...task,
      ContainerSpec: { ...task.ContainerSpec, Image: image },
      ...(platforms.length > 0 && { Placement: { ...task.Placement, Platforms: platforms } }),
    },
  };
}
