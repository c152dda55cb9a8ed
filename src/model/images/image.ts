import type { StoreObject } from '../store-object.ts';
import type { ImagePlatform } from './manifest.ts';

/** The most pushed images of a cluster, which refuses any further image. */
export const pushedImagesMax = 2_000;

/**
 * A pushed image. Its id is the digest of its manifest or index. The store holds none of its blobs.
 */
export interface Image extends StoreObject, ImageSummary {
  /** The repository of the last push, in short form. */
  readonly repository: string;
  /** Short forms with a tag: `shop/web:1`. */
  readonly names: readonly string[];
  /** Ms since the epoch. */
  readonly pushedAt: number;
  /**
   * For each name that the image was built for: what the registry had under that name at the last
   * such build.
   */
  readonly standsFor?: readonly RegistryTag[];
  /** The stack whose deploy made the last push. Absent: no deploy did, or one up to 0.9.0. */
  readonly builtFor?: string;
  /** When the image last lost a name to another image. */
  readonly renamedAt?: number;
  /**
   * The ids of the nodes that have all platforms of the image. A demoted manager stays listed until
   * its copy is no longer needed.
   */
  readonly holders: readonly string[];
}

export interface RegistryTag {
  /** The image name in its long form, with a tag. */
  readonly name: string;
  /** Empty: the registry has no image of that name. */
  readonly digest: string;
}

export interface ImageSummary {
  readonly id: string;
  readonly mediaType: string;
  /** The size of the manifest or index alone, without the layers. */
  readonly size: number;
  readonly totalBytes: number;
  /**
   * The platforms, each with the digest of its manifest. An index may list more than were pushed.
   */
  readonly platforms: readonly (ImagePlatform & { readonly digest: string })[];
}

/** Tells a node that the managers have the image of its task. */
export interface ImageCopy {
  readonly digest: string;
  /**
   * The node must not ask a registry for a pushed image, since a stranger may own the name there.
   */
  readonly isPushed: boolean;
}

export function covers(copy: Pick<ImageSummary, 'platforms'>, image: Pick<ImageSummary, 'platforms'>): boolean {
  return image.platforms.every(({ digest }) => copy.platforms.some((one) => one.digest === digest));
}
