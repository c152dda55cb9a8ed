/** The port for a host's blobs. Its manager keeps copies of images there: `design/images.md`. */

export interface DiskRoom {
  readonly freeBytes: number;
  readonly totalBytes: number;
}

/** A blob stays while an owner pins it, or an image of the node has it. Pins outlive the daemon. */
export interface BlobStore {
  /** Returns the size of a blob, or undefined if this host lacks the blob. */
  size(digest: string): Promise<number | undefined>;
  /**
   * Reads a blob from `offset`, only as fast as the caller takes the bytes. Errors: `not_found`.
   */
  read(digest: string, offset: number): AsyncIterable<Uint8Array>;
  /** Begins to write a blob. An owner writes one blob at a time. */
  write(owner: string): Promise<BlobWriter>;
  /** Deletes a damaged blob. The pins stay, and keep the blob that replaces it. */
  discard(digest: string): Promise<void>;
  /** Adds to the owner's pins. The blobs need not exist yet. */
  pin(owner: string, digests: readonly string[]): Promise<void>;
  /** Removes the owner, if it exists, and frees the blobs that only this owner kept. */
  release(owner: string): Promise<void>;
  /** Resolves when the blobs that nothing keeps are gone, which may be later than `release`. */
  sweep(): Promise<void>;
  owners(): Promise<readonly string[]>;
  room(): Promise<DiskRoom>;
}

export interface BlobWriter {
  /** Resolves when there is room for more. */
  append(bytes: Uint8Array): Promise<void>;
  /** Stores the bytes under `digest`. The caller has already verified and pinned the digest. */
  commit(digest: string): Promise<void>;
  /** Frees the bytes, unless they are committed. Never throws. */
  abort(): Promise<void>;
}

/**
 * A larger disk counts as this size in percentages, because a tenth of a large disk is still plenty
 * of room.
 */
const diskBytesCounted = 200e9;
/** With less free space, nodes remove unneeded images, and managers copy no pulled ones. */
export const shortBelowPercent = 15;
/** With less free space, nodes warn and delete past logs, and managers store no image at all. */
export const fullBelowPercent = 10;

export function freePercent(disk: DiskRoom): number {
  return (100 * disk.freeBytes) / Math.min(disk.totalBytes, diskBytesCounted);
}

export function isDigest(text: unknown): text is string {
  return typeof text === 'string' && /^sha256:[0-9a-f]{64}$/.test(text);
}
