/** A member's log and snapshots in one directory, sealed with this manager's data key. */
import { join } from 'node:path';
import type { LogStore, SnapshotSink, SnapshotStore } from 'raft-ts';
import { createFileSnapshotStore, createWalLogStore, type FileSystem } from 'raft-ts/wal';
import type { Random } from '../../lib/random.ts';
import { createSealer, type DataKey } from '../../pki/sealer.ts';

export interface RaftStorage {
  readonly directory: string;
  readonly log: LogStore;
  readonly snapshots: SnapshotStore;
  /**
   * Seals with `key` from now on. Resolves with an index: when log and snapshots begin after it, no
   * file needs an earlier key.
   */
  changeKey(key: DataKey): Promise<number>;
}

export interface RaftStorageOptions {
  readonly directory: string;
  readonly random: Random;
  /** The first key seals. The other keys only open old files. */
  readonly dataKeys: readonly DataKey[];
  readonly fileSystem?: FileSystem;
}

export function openRaftStorage({ directory, random, dataKeys, ...rest }: RaftStorageOptions): RaftStorage {
  const sealer = createSealer(dataKeys, random);
  const log = createWalLogStore({ directory: join(directory, 'log'), sealer, ...rest });
  const files = createFileSnapshotStore({ directory: join(directory, 'snapshots'), sealer, ...rest });
  const incoming = new Incoming(files);
  return {
    directory,
    log,
    snapshots: {
      create: (meta, chunks) => files.create(meta, chunks),
      open: (id) => files.open(id),
      prune: (keep, pinned) => files.prune(keep, pinned),
      receive: (meta, options) => incoming.receive(meta, options),
    },
    async changeKey(key) {
      sealer.changeKey(key);
      await incoming.renew();
      return log.beginSegment();
    },
  };
}

/**
 * Tracks the snapshots that are being received. After a change of the key, the log must not refer
 * to a snapshot whose transfer began before the change.
 */
class Incoming {
  readonly #files: SnapshotStore;
  readonly #sinks = new Set<Promise<void>>();
  #changed = false;

  constructor(files: SnapshotStore) {
    this.#files = files;
  }

  /** Waits for the transfers in progress, and keeps later transfers from resuming partial files. */
  async renew(): Promise<void> {
    this.#changed = true;
    await Promise.all(this.#sinks);
  }

  async receive(...[meta, options]: Parameters<SnapshotStore['receive']>): Promise<SnapshotSink> {
    const over = Promise.withResolvers<void>();
    this.#sinks.add(over.promise);
    const end = <T>(work: Promise<T>) =>
      work.finally(() => {
        this.#sinks.delete(over.promise);
        over.resolve();
      });
    try {
      const sink = await this.#files.receive(meta, this.#changed ? {} : options);
      return { ...sink, commit: () => end(sink.commit()), abort: () => end(sink.abort()) };
    } catch (error) {
      await end(Promise.resolve());
      throw error;
    }
  }
}
