/** Images as nodes and managers exchange them. Times are ms since the epoch. */

export interface StoredImage {
  /** Canonical: `docker.io/library/nginx:1.27@sha256:…`. */
  readonly name: string;
  readonly digest: string;
  /** When the node pulled or imported it. */
  readonly storedAt: number;
  /** When a task last had it, to the hour. Absent: it was imported, and no registry may have it. */
  readonly usedAt?: number;
}

export interface ImageFacts extends StoredImage {
  /** Compressed and unpacked, including the layers that it shares. */
  readonly sizeBytes: number;
}

export interface ImageInventory {
  readonly images: readonly ImageFacts[];
  /** Shared layers count once. */
  readonly totalBytes: number;
}

export interface ImageOnNode extends ImageFacts {
  readonly nodeId: string;
  readonly hostname: string;
  /** Names of the services that need it. */
  readonly neededBy: readonly string[];
}

/** The images of all nodes, or those that they have removed. */
export interface ImageList {
  readonly images: readonly ImageOnNode[];
  readonly totalBytes: number;
  /** One for each node that failed or did not answer. */
  readonly warnings: readonly string[];
}

/** Images in one message. */
export const imagesMax = 2_000;
