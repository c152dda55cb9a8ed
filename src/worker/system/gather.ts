/** Reads a program's output in large pieces. tar writes 10 kB at a time, and rsync 32 kB. */
import type { Readable } from 'node:stream';
import { realClock } from '../../lib/real.ts';

/** The `highWaterMark` of a socket for `gather`. With one more read, it fills a stream's chunk. */
export const gatheredBytes = 192 * 1024;
/** Fewer bytes than this are part of a dialogue, which must not wait. */
const bulkBytesMin = 8 * 1024;
const fillLimitMs = 5;

/**
 * Yields the socket's bytes, and gives it a moment to fill while many come. Each piece becomes a
 * message between nodes, which costs far more than its bytes.
 */
export async function* gather(socket: Readable): AsyncGenerator<Buffer> {
  for await (const first of socket as AsyncIterable<Buffer>) {
    const bytes = joinBuffered(first, socket);
    yield bytes;
    if (bytes.length >= bulkBytesMin && !isFull(socket)) await letFill(socket);
  }
}

/**
 * Appends what the socket has read already, since Node.js hands that out read by read. Asking
 * for it by its size would raise the socket's `highWaterMark`, and a slow reader's memory with it.
 */
function joinBuffered(first: Buffer, socket: Readable): Buffer {
  const parts = [first];
  for (let size = first.length; size < gatheredBytes && socket.readableLength > 0;) {
    const part = socket.read() as Buffer | null;
    if (part === null) break;
    parts.push(part);
    size += part.length;
  }
  return parts.length === 1 ? first : Buffer.concat(parts);
}

function isFull(socket: Readable): boolean {
  return socket.readableLength >= gatheredBytes;
}

/** Resolves when the socket is full, or after `fillLimitMs`. */
function letFill(socket: Readable): Promise<void> {
  return new Promise((resolve) => {
    const stop = () => {
      cancel();
      socket.off('readable', stopIfFull);
      resolve();
    };
    const stopIfFull = () => isFull(socket) && stop();
    const cancel = realClock.timer(fillLimitMs, stop);
    socket.on('readable', stopIfFull);
  });
}
