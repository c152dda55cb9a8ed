/** Room for the few small files that a program on a volume needs, even if its disk is full. */
import { join } from 'node:path';
import { removeTree } from '../system/files.ts';
import { memoryFolderName, privateDirectory } from '../system/memory-folder.ts';

/**
 * Runs `work` with an empty folder in memory. One caller at a time may use a `key`, so the next one
 * removes what a daemon that has died has left.
 */
export async function withScratch<Result>(key: string, work: (folder: string) => Promise<Result>): Promise<Result> {
  const folder = join('/run', memoryFolderName(key));
  await removeTree(folder);
  await privateDirectory(folder);
  try {
    return await work(folder);
  } finally {
    await removeTree(folder);
  }
}
