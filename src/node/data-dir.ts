/** One daemon per data directory: two would remove each other's containers and networks. */
import { join } from 'node:path';
import { DirectoryLocked, nodeFileSystem } from 'raft-ts/wal';
import { ClusterError } from '../lib/errors.ts';

/** Returns the unlock function. Errors: `failed_precondition` if a live process holds the lock. */
export async function lockDataDir(dataDir: string): Promise<() => Promise<void>> {
  try {
    return await nodeFileSystem.lock(join(dataDir, 'lock'));
  } catch (error) {
    if (!(error instanceof DirectoryLocked)) throw error;
    throw new ClusterError(
      'failed_precondition',
      `another daemon uses ${dataDir} (${error.message}): stop that one first, or give this one a --data-dir of its own`,
      { cause: error },
    );
  }
}
