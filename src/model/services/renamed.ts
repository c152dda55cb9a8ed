/** Recognises a service under a new name. Pure. */

import type { Mount, ServiceSpec } from '../spec.ts';
import { shownImageName } from '../values/image-reference.ts';
import { isDataMount } from '../volumes/data.ts';
import { stackLabel } from './labels.ts';

export function hasSameImage(one: ServiceSpec, other: ServiceSpec): boolean {
  return repositoryOf(one) === repositoryOf(other) || (hasOwnImage(one) && hasOwnImage(other));
}

/** Lists keys of which two services share one if they have the same stack and image. */
export function listKinKeys(spec: ServiceSpec): readonly string[] {
  const stack = spec.Labels[stackLabel];
  return stack === undefined ? [] : [`${stack} ${repositoryOf(spec)}`, ...(hasOwnImage(spec) ? [stack] : [])];
}

/**
 * Finds the volume that both services write, with the same image repository and at the same target.
 */
export function findCommonVolume(one: ServiceSpec, other: ServiceSpec): string | undefined {
  if (!hasSameImage(one, other)) return undefined;
  const theirs = writtenBy(other);
  return writtenBy(one).find(({ Source, Target }) =>
    theirs.some((mount) => mount.Source === Source && mount.Target === Target),
  )?.Source;
}

function writtenBy({ TaskTemplate }: ServiceSpec): readonly Mount[] {
  return (TaskTemplate.ContainerSpec.Mounts ?? []).filter(
    (mount) => mount.Type === 'volume' && isDataMount(mount) && !mount.Source?.includes('.Service.'),
  );
}

function repositoryOf({ TaskTemplate }: ServiceSpec): string {
  return shownImageName(TaskTemplate.ContainerSpec.Image).repository;
}

/**
 * Whether a stack's service has an image that is named after the service, as a build names it. Such
 * a service gets another repository when it is renamed.
 */
function hasOwnImage(spec: ServiceSpec): boolean {
  const letters = (name: string) => name.toLowerCase().replace(/[^a-z0-9]/g, '');
  return letters(repositoryOf(spec)) === letters(spec.Name) && spec.Labels[stackLabel] !== undefined;
}
