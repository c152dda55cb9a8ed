/** The port for a host's blobs. Its manager keeps copies of images there: `design/images.md`. */

export interface DiskRoom {
  readonly freeBytes: number;
  readonly totalBytes: number;
}

/** A blob stays while an owner pins it, or an image of the node has it. Pins outlive the daemon. */
export interface BlobStore {
  /** Undefined: it is not here. */
  size(digest: string): Promise<number | undefined>;
  /** Reads only as fast as the caller does. Errors: `not_found`. */
  read(digest: string, offset: number): AsyncIterable<Uint8Array>;
  /** Begins a blob. An owner writes one at a time. */
  write(owner: string): Promise<BlobWriter>;
  /** Deletes a damaged blob. Its pins stay, for the one that replaces it. */
  discard(digest: string): Promise<void>;
  /** Adds to the owner's pins. The blobs need not exist yet. */
  pin(owner: string, digests: readonly string[]): Promise<void>;
  /** Ends the owner, if it exists, and frees what only it kept. */
  release(owner: string): Promise<void>;
  /** Resolves when the blobs that nothing keeps are gone, which may be later than `release`. */
  sweep(): Promise<void>;
  owners(): Promise<readonly string[]>;
  room(): Promise<DiskRoom>;
}

export interface BlobWriter {
  /** Resolves when there is room for more. */
  append(bytes: Uint8Array): Promise<void>;
  /** The caller has verified the digest, and pinned it. */
  commit(digest: string): Promise<void>;
  /** Frees the bytes, unless they are committed. Never throws. */
  abort(): Promise<void>;
}

/** Percentages count of no more than this: a tenth of a large disk is plenty. */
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
