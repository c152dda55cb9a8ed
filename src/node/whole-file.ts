import { open, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { newId } from '../lib/ids.ts';
import { realRandom } from '../lib/real.ts';

/** Atomically writes a file that only its owner can read. Returns the number of bytes. */
export async function writeWhole(path: string, chunks: AsyncIterable<Uint8Array>): Promise<number> {
  // A new file with an unpredictable name: root may write into a directory shared with other users.
  const aside = `${path}.${newId(realRandom)}.new`;
  let bytes = 0;
  try {
    const file = await open(aside, 'wx', 0o600);
    try {
      for await (const chunk of chunks) {
        await file.writeFile(chunk);
        bytes += chunk.length;
      }
      await file.sync();
    } finally {
      await file.close();
    }
    await rename(aside, path);
  } catch (error) {
    await rm(aside, { force: true });
    throw error;
  }
  const directory = await open(dirname(path), 'r');
  await directory.sync().finally(() => directory.close());
  return bytes;
}
