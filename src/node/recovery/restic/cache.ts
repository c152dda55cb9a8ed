/**
 * restic's cache of snapshots and indexes, which it stores encrypted. Each call would otherwise
 * fetch all of them, and a provider bills each request.
 */

import { join } from 'node:path';
import { checkRoom } from '../../../worker/storage/confined.ts';
import { removeTree } from '../../../worker/system/files.ts';
import { runUnqueued } from '../../../worker/system/run.ts';

/** 10,000 snapshots take about a tenth of this limit. */
const cacheBytesMax = 1e9;

/**
 * Lends the cache's folder to restic calls. A daemon has one instance for all repositories, since
 * the folder must not be emptied under a running restic.
 */
export class ResticCache {
  readonly #dataDir: string;
  readonly #folder: string;
  readonly #bytesMax: number;
  #borrowers = 0;
  /**
   * While this is set, the cache is not lent, and is emptied after the last call that still uses
   * it.
   */
  #isSpoilt = false;

  constructor(dataDir: string, bytesMax = cacheBytesMax) {
    this.#dataDir = dataDir;
    this.#folder = join(dataDir, 'restic-cache');
    this.#bytesMax = bytesMax;
  }

  /**
   * Lends the folder, which the caller must `release`. Returns undefined if restic has to do
   * without a cache.
   */
  async take(): Promise<string | undefined> {
    await checkRoom(this.#dataDir, 0).catch(() => (this.#isSpoilt = true));
    if (this.#isSpoilt) {
      await this.#emptyIfUnused();
      return undefined;
    }
    this.#borrowers += 1;
    return this.#folder;
  }

  async release(): Promise<void> {
    if ((await this.#bytes()) > this.#bytesMax) this.#isSpoilt = true;
    this.#borrowers -= 1;
    if (this.#isSpoilt) await this.#emptyIfUnused();
  }

  /**
   * Empties the cache after a call has gone wrong: restic 0.14 never replaces a damaged file here.
   */
  async discard(): Promise<void> {
    this.#isSpoilt = true;
    await this.#emptyIfUnused();
  }

  async #bytes(): Promise<number> {
    // `du` fails if another restic renames a file meanwhile. The release by that other call then
    // measures again.
    return 1024 * Number.parseInt(await runUnqueued('du', ['-sk', '--', this.#folder]).catch(() => '0'), 10);
  }

  async #emptyIfUnused(): Promise<void> {
    if (this.#borrowers > 0) return;
    this.#borrowers += 1;
    await removeTree(this.#folder).catch(() => {});
    this.#borrowers -= 1;
    this.#isSpoilt = false;
  }
}
