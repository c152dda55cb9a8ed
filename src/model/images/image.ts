import type { StoreObject } from '../store-object.ts';
import type { ImagePlatform } from './manifest.ts';

/** The cluster refuses a further image. */
export const pushedImagesMax = 2_000;

/** A pushed image. Its id is the digest of its manifest or index. No blob is in the store. */
export interface Image extends StoreObject, ImageSummary {
  /** Of the last push, in short form. */
  readonly repository: string;
  /** Short forms with a tag: `shop/web:1`. */
  readonly names: readonly string[];
  /** Ms since the epoch. */
  readonly pushedAt: number;
  /** What registries had under the names for which it was built, at its last build for each. */
  readonly standsFor?: readonly RegistryTag[];
  /** When it last lost a name to another image. */
  readonly renamedAt?: number;
  /** Ids of the nodes that have all its platforms. A demoted manager stays until it is spare. */
  readonly holders: readonly string[];
}

export interface RegistryTag {
  /** In its long form, with a tag. */
  readonly name: string;
  /** Empty: the registry has no image of that name. */
  readonly digest: string;
}

export interface ImageSummary {
  readonly id: string;
  readonly mediaType: string;
  /** Of the manifest or index alone. */
  readonly size: number;
  readonly totalBytes: number;
  /** Each with the digest of its manifest. An index may list more than were pushed. */
  readonly platforms: readonly (ImagePlatform & { readonly digest: string })[];
}

/** Tells a node that the managers have the image of its task. */
export interface ImageCopy {
  readonly digest: string;
  /** No registry may be asked: the name can be a stranger's there. */
  readonly isPushed: boolean;
}

export function covers(copy: Pick<ImageSummary, 'platforms'>, image: Pick<ImageSummary, 'platforms'>): boolean {
  return image.platforms.every(({ digest }) => copy.platforms.some((one) => one.digest === digest));
}
