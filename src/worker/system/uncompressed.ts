import { once } from 'node:events';
import { pipeline, type Readable } from 'node:stream';
import { createGunzip } from 'node:zlib';
import { invalid, messageOf } from '../../lib/errors.ts';

/** Yields the bytes of a tar archive, and decompresses it if it is compressed with gzip. */
export async function* uncompressed(input: Readable): AsyncGenerator<Buffer> {
  await once(input, 'readable');
  const first = input.read() as Buffer | null;
  if (first === null) return;
  input.unshift(first);
  // One byte is enough to tell: gzip's first byte is a control character, with which no name in a
  // tar archive begins.
  if (first[0] !== 0x1f) return yield* input;
  try {
    yield* pipeline(input, createGunzip(), () => {});
  } catch (error) {
    throw invalid(`cannot read the archive: gzip: ${messageOf(error)}`);
  }
}
