/** The images that the managers keep, as the API sees them: `design/images.md`. */

import { ClusterError, type ErrorKind } from '../../lib/errors.ts';
import type { RegistryTag } from '../images/image.ts';

const refusalKinds = {
  DIGEST_INVALID: 'invalid',
  NAME_INVALID: 'invalid',
  MANIFEST_INVALID: 'invalid',
  /** A manifest lists a blob that is missing, or has another size. */
  MANIFEST_BLOB_UNKNOWN: 'invalid',
  BLOB_UPLOAD_UNKNOWN: 'not_found',
  /** Another request is writing to this upload. */
  BLOB_UPLOAD_INVALID: 'conflict',
  TOOMANYREQUESTS: 'exhausted',
  /** This code is ours, and not in the OCI specification. */
  DISK_FULL: 'exhausted',
} as const satisfies Record<string, ErrorKind>;

/** A refused push, with its code from the OCI distribution specification. */
export class PushError extends ClusterError {
  readonly code: keyof typeof refusalKinds;

  constructor(code: PushError['code'], message: string) {
    super(refusalKinds[code], message);
    this.code = code;
  }
}

export const manifestBytesMax = 4 * 1024 * 1024;

/** `repository` as in the path of a push: `shop/web`. `reference` is a tag or a digest. */
export interface ManifestName {
  readonly repository: string;
  readonly reference: string;
  /**
   * Set in the push of a build: what a registry has under the name that the image was built for.
   */
  readonly standsFor?: RegistryTag;
  /** Set in the push of a build: the stack that is being deployed. */
  readonly builtFor?: string;
}

export interface ManifestBytes {
  readonly mediaType: string;
  readonly body: Uint8Array;
}

export interface PushedManifest {
  readonly digest: string;
  /**
   * Set if no majority of the managers holds the image yet. Putting the manifest again repeats the
   * wait.
   */
  readonly warning?: string;
}

/**
 * One manager's side of a push. Besides {@link PushError}, methods throw `unavailable` without a
 * quorum.
 */
export interface ClusterImages {
  /** Lists the tags of a repository, sorted. */
  tags(repository: string): readonly string[];
  /** Removes the pushed images that no name, task or revision refers to. */
  prune(filter: PruneFilter, by: string): Promise<PrunedBuilds>;
  /**
   * Lists the images that the managers keep. With `onlyPushed`, no other manager has to be asked.
   */
  list(onlyPushed?: boolean): Promise<readonly ClusterImageRow[]>;
  /**
   * Returns the size of a blob, which then stays for at least an hour, or undefined if this manager
   * lacks the blob.
   */
  blobSize(digest: string): Promise<number | undefined>;
  /**
   * Reads a blob from `offset`, only as fast as the caller takes the bytes. Errors: `not_found`.
   */
  readBlob(digest: string, offset: number): AsyncIterable<Uint8Array>;
  /** Begins an upload and returns its id. An upload ends after an hour without bytes. */
  beginUpload(): Promise<string>;
  /** Returns how many bytes the upload has so far. */
  uploadSize(id: string): number;
  /** Appends to an upload and returns its new size. If `bytes` throws, what has arrived stays. */
  appendUpload(id: string, bytes: AsyncIterable<Uint8Array>): Promise<number>;
  /** Stores the upload as a blob. The upload ends even if the digest is wrong. */
  commitUpload(id: string, digest: string): Promise<void>;
  abortUpload(id: string): Promise<void>;
  /**
   * Records the image, moves the tag to it, and waits up to 20 s until a majority of the managers
   * holds it. A manifest without a real platform is only stored, for an index that will list it.
   * `by` and `limitedTo`: see `ControlRequest`.
   */
  putManifest(name: ManifestName, manifest: ManifestBytes, by: string, limitedTo?: string): Promise<PushedManifest>;
  /** Returns a manifest, or undefined if this manager lacks it. */
  getManifest(name: ManifestName): Promise<(ManifestBytes & { readonly digest: string }) | undefined>;
}

/** A row of `GET /tscluster/cluster-images`. */
export interface ClusterImageRow {
  readonly digest: string;
  /** Short form: `shop/web`. */
  readonly repository: string;
  /** Short forms: `shop/web:1`. Only pushed images have names. */
  readonly names: readonly string[];
  readonly origin: 'pushed' | 'pulled';
  /** `linux/amd64`. */
  readonly platforms: readonly string[];
  /** The size of one copy, which is not unpacked. */
  readonly sizeBytes: number;
  /**
   * The time of the last push, or of the last change of the image's service. Ms since the epoch.
   */
  readonly storedAt: number;
  /**
   * Hostnames of the managers that hold the image. None: the image is lost, unless a node still has
   * it.
   */
  readonly holders: readonly string[];
  readonly managers: number;
  /** Names of the services that need the image. */
  readonly neededBy: readonly string[];
  /** Further services need the image, which the caller's limited access does not see. */
  readonly hasHiddenUsers?: true;
  /** The git commit that the image was built from, as long as a service remembers that. */
  readonly commit?: string;
  readonly standsFor?: readonly RegistryTag[];
  /** See `Image`. Empty: a stack that the caller's limited access does not see. */
  readonly builtFor?: string;
}

/** The answer to `DELETE /images/NAME`, as in Docker. */
export type RemovedImage = readonly ({ readonly Untagged: string } | { readonly Deleted: string })[];

/** The answer to `DELETE /tscluster/stacks/NAME/images`. */
export interface RemovedStackImages {
  /** The names that the managers no longer have. An image without one is `REPOSITORY@DIGEST`. */
  readonly Removed: readonly string[];
  /** One warning for each pushed image that stays. */
  readonly Warnings: readonly string[];
  /** How many copies the nodes have removed. */
  readonly RemovedCopies: number;
  /** Hostnames of the nodes that still have a copy, as for a container that has just ended. */
  readonly BusyNodes: readonly string[];
  /** One warning for each node that failed or did not answer. */
  readonly NodeWarnings: readonly string[];
}

export interface PruneFilter {
  /** Prunes only the images that were pushed by this time. */
  readonly until?: number;
  readonly digests?: readonly string[];
}

export interface PrunedBuilds {
  /** `REPOSITORY@DIGEST`. */
  readonly names: readonly string[];
  /** The bytes freed on one manager, without the layers that other pushed images keep. */
  readonly freedBytes: number;
}
