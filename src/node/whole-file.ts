import { open, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';

/** Atomically writes a file that only its owner can read. Returns the number of bytes. */
export async function writeWhole(path: string, chunks: AsyncIterable<Uint8Array>): Promise<number> {
  const aside = `${path}.new`;
  let bytes = 0;
  try {
    const file = await open(aside, 'w', 0o600);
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
