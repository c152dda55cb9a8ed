/** The port for a restic repository. Errors: `failed_precondition`, with restic's reason. */

export interface Repository {
  /** Opens the repository, and returns its id. */
  open(signal: AbortSignal): Promise<string>;
  /**
   * Fails if a `save` could not begin, because the repository is unreachable or read-only, or has
   * an exclusive lock.
   */
  checkWritable(signal: AbortSignal): Promise<void>;
  /** Returns the same repository, but with every byte read from its storage. */
  withoutCache(): Repository;
  /** Creates the repository. Fails if the repository exists already. */
  create(signal: AbortSignal): Promise<void>;
  /** Lists the ids of all snapshots. */
  ids(signal: AbortSignal): Promise<readonly string[]>;
  /** Lists the snapshots that restic can read. */
  snapshots(signal: AbortSignal): Promise<readonly Snapshot[]>;
  /** Makes a snapshot of one file. If `bytes` throws, or the daemon dies, no snapshot is made. */
  save(snapshot: Omit<Snapshot, 'id'>, bytes: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<void>;
  /**
   * Yields a snapshot's file, and ends without an error only if all bytes were right. No lock on
   * the repository blocks the read.
   */
  read(snapshot: Snapshot, signal: AbortSignal): AsyncIterable<Uint8Array>;
  /** Removes the locks of programs that have died. */
  unlock(signal: AbortSignal): Promise<void>;
  /** Removes the snapshots, and frees their space only if all of them are gone. */
  forget(ids: readonly string[], signal: AbortSignal): Promise<void>;
  /**
   * Removes the snapshots, and every byte that no other snapshot needs. Fails if the storage keeps
   * any of that.
   */
  erase(ids: readonly string[], signal: AbortSignal): Promise<void>;
}

export interface Snapshot {
  readonly id: string;
  readonly host: string;
  /** Such as `/shop_data.tar`. */
  readonly path: string;
  readonly tags: readonly string[];
}
