/** Keeps a running manager's keys on disk sealed as the cluster's autolock setting demands. */
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';
import type { Random } from '../../lib/random.ts';
import { followUnlockKey } from '../../pki/autolock.ts';
import type { StoredIdentity } from '../../pki/stored-identity.ts';
import type { LocalManager } from './local-manager.ts';

export interface AutolockOptions {
  readonly manager: Pick<LocalManager, 'onCluster' | 'cluster' | 'changeDataKey'>;
  readonly random: Random;
  readonly log: Log;
  readonly identity: () => StoredIdentity;
  readonly save: (identity: StoredIdentity) => Promise<void>;
  /** Gets a new certificate with a new key. */
  readonly renew: () => Promise<void>;
  /** Serialises `work` with other identity changes. Skips it once the manager has stopped. */
  readonly serially: (work: () => Promise<void>) => void;
}

export class Autolock {
  readonly #options: AutolockOptions;
  #replacing = false;

  constructor(options: AutolockOptions) {
    this.#options = options;
  }

  start(): void {
    this.#options.manager.onCluster(() => void this.#follow());
    void this.#follow();
    void this.#replaceFiles(); // resumes a change of keys that a crash cut short
  }

  /**
   * Seals the keys on disk as the cluster's unlock key demands. It asks for the current cluster
   * object, because a returning manager replays old states first. An old state never undoes a newer
   * one.
   */
  async #follow(): Promise<void> {
    const { manager, random, identity, save, renew, serially, log } = this.#options;
    const cluster = await manager.cluster();
    if (cluster === undefined) return;
    serially(async () => {
      const before = identity();
      const now = followUnlockKey(before, { key: cluster.unlockKey ?? '', version: cluster.meta.version }, random);
      if (now === before) return;
      await save(now);
      log.info('the unlock key has changed', { autolock: cluster.unlockKey !== undefined });
      if (now.raft === before.raft) return;
      void this.#replaceFiles();
      await renew().catch((error) =>
        log.warn('the key of this manager was readable on disk until now, and stays in use until the next renewal', {
          reason: messageOf(error),
        }),
      );
    });
  }

  /**
   * Rewrites the log and the snapshots with the newest data key, and then drops the older keys.
   * This runs outside the serial queue, because it may wait for a Raft entry. If interrupted, it
   * resumes after the next start.
   */
  async #replaceFiles(): Promise<void> {
    const { manager, identity, save, serially, log } = this.#options;
    const [key, ...older] = identity().raft?.dataKeys ?? [];
    if (key === undefined || older.length === 0 || this.#replacing) return;
    this.#replacing = true;
    try {
      await manager.changeDataKey(key);
    } catch (error) {
      return log.debug('log and snapshots keep their old key for now', { reason: messageOf(error) });
    } finally {
      this.#replacing = false;
    }
    serially(async () => {
      const { raft, ...rest } = identity();
      if (raft === undefined) return;
      await save({ ...rest, raft: { ...raft, dataKeys: raft.dataKeys.filter(({ id }) => id >= key.id) } });
      void this.#replaceFiles(); // autolock may have been turned off and on again meanwhile
    });
  }
}
