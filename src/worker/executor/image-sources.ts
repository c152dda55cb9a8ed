/** The order in which a node asks the managers and the registry for an image that it lacks. */
import { ClusterError, isKind } from '../../lib/errors.ts';
import type { ImageCopy } from '../../model/images/image.ts';

export interface ImageSources<T> {
  /** Gets the image from the managers. Errors: `not_found` when no manager gives it. */
  managers(): Promise<T>;
  registry(): Promise<T>;
}

/**
 * Gets an image from the first source that has it. `copy` is what the leader knew at the
 * assignment. Without a copy the managers come last, so a first pull loses no time. If both sources
 * fail, the registry's error counts.
 */
export function fromFirstSource<T>(name: string, copy: ImageCopy | undefined, from: ImageSources<T>): Promise<T> {
  if (copy === undefined) return from.registry().catch((error) => from.managers().catch(() => Promise.reject(error)));
  return from.managers().catch((error: unknown) => {
    if (!copy.isPushed) return from.registry();
    if (!isKind(error, 'not_found')) throw error;
    const advice = 'If "tscluster image ls" shows it as lost, push it again';
    throw new ClusterError('unavailable', `No such image: ${name}: ${error.message}. ${advice}`, { cause: error });
  });
}
