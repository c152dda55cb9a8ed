/** The port for a restic repository. Errors: `failed_precondition`, with restic's reason. */

export interface Repository {
  /** Returns its id. */
  open(signal: AbortSignal): Promise<string>;
  /** Fails if a `save` could not begin: it is away or read-only, or has an exclusive lock. */
  checkWritable(signal: AbortSignal): Promise<void>;
  /** The same repository, with every byte from its storage. */
  withoutCache(): Repository;
  /** Fails if there is one already. */
  create(signal: AbortSignal): Promise<void>;
  /** Of all snapshots. */
  ids(signal: AbortSignal): Promise<readonly string[]>;
  /** It leaves out those that it cannot read. */
  snapshots(signal: AbortSignal): Promise<readonly Snapshot[]>;
  /** Makes a snapshot of one file. If `bytes` throws, or the daemon dies, it makes none. */
  save(snapshot: Omit<Snapshot, 'id'>, bytes: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<void>;
  /** It ends only if all bytes were right. No lock keeps it from reading. */
  read(snapshot: Snapshot, signal: AbortSignal): AsyncIterable<Uint8Array>;
  /** Removes the locks of programs that have died. */
  unlock(signal: AbortSignal): Promise<void>;
  /** Removes the snapshots. It frees their space only if all of them are gone. */
  forget(ids: readonly string[], signal: AbortSignal): Promise<void>;
}

export interface Snapshot {
  readonly id: string;
  readonly host: string;
  /** Such as `/shop_data.tar`. */
  readonly path: string;
  readonly tags: readonly string[];
}
