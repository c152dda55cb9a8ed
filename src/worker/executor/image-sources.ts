/** The order in which a node asks the managers and the registry for an image that it lacks. */
import { ClusterError, isKind } from '../../lib/errors.ts';
import type { ImageCopy } from '../../model/images/image.ts';

export interface ImageSources<T> {
  /** Errors: `not_found` when no manager gives it. */
  managers(): Promise<T>;
  registry(): Promise<T>;
}

/**
 * `copy` is what the leader knew at the assignment. Without one the managers come last, so a first
 * pull loses no time. If both fail, the registry's error counts.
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
