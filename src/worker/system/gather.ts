/** Reads a program's output in large pieces. tar writes 10 kB at a time, and rsync 32 kB. */
import type { Readable } from 'node:stream';
import { setTimeout as pause } from 'node:timers/promises';

/** The `highWaterMark` of a socket for `gather`. With one more read, it fills two wide chunks. */
export const gatheredBytes = 448 * 1024;
/** Less is part of a dialogue, which must not wait. */
const bulkBytesMin = 8 * 1024;

/**
 * Yields the socket's bytes, and gives it a millisecond to fill while many come. Each piece becomes
 * a message between nodes, which costs far more than its bytes.
 */
export async function* gather(socket: Readable): AsyncGenerator<Buffer> {
  for await (const bytes of socket as AsyncIterable<Buffer>) {
    yield bytes;
    if (bytes.length >= bulkBytesMin && socket.readableLength < gatheredBytes) await pause(1);
  }
}
