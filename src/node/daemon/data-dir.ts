/**
 * Opens the data directory: for one daemon at a time, and only if this version can read its files.
 */

import { join } from 'node:path';
import { DirectoryLocked, nodeFileSystem } from 'raft-ts/wal';
import { makeFolderDurably, writeAtomically } from '../../lib/atomic-file.ts';
import { ClusterError } from '../../lib/errors.ts';
import { refuseNewer } from '../../lib/newer-file.ts';
import { realRandom } from '../../lib/real.ts';
import { readJson } from '../../worker/system/files.ts';
import { convertFiles } from '../legacy/files.ts';

/**
 * The format of all files in the directory, kept in its file `format`. The number rises when an
 * earlier version would misread one of the files. The first two releases have no such file, and
 * count as 1.
 */
export const dataFormat = 2;

/**
 * Makes and locks the directory, and converts what an earlier version left. Returns the unlock
 * function. Errors: `failed_precondition` if a live process holds the lock, or a newer version
 * wrote the files. No file of the directory may be read before this call, because its reader would
 * drop what it does not understand.
 */
export async function openDataDir(dataDir: string): Promise<() => Promise<void>> {
  await makeFolderDurably(dataDir, 0o711);
  const unlock = await lockDataDir(dataDir);
  try {
    const path = join(dataDir, 'format');
    const format = await readJson(path);
    refuseNewer(`the data directory ${dataDir}`, format, dataFormat);
    await convertFiles(dataDir, realRandom);
    if (format !== dataFormat) await writeAtomically(path, `${dataFormat}\n`);
    return unlock;
  } catch (error) {
    await unlock();
    throw error;
  }
}

/**
 * Locks the data directory, and returns the unlock function. Two daemons would remove each other's
 * containers and networks.
 */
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
