/** Passes an uploaded archive to its node. */
import type { Readable } from 'node:stream';
import { channels } from '../../lib/byte-stream.ts';
import type { Cancel, Clock } from '../../lib/clock.ts';
import type { NodeStream } from '../../model/messages/node-stream.ts';
import { pass } from '../upgrade.ts';

const blockBytes = 64 * 1024;
/** How long bytes wait for a full block. */
const gatherMs = 20;

/**
 * Sends the input in blocks. Docker's client sends each header and each padding by itself, and a
 * message costs far more than its bytes.
 */
export function passInBlocks(input: Readable, stream: NodeStream, clock: Clock): Promise<void> {
  const parts: Uint8Array[] = [];
  let size = 0;
  let cancel: Cancel | undefined;
  let writing = Promise.resolve();
  const flush = () => {
    cancel?.();
    cancel = undefined;
    size = 0;
    if (parts.length > 0) writing = stream.write(channels.input, Buffer.concat(parts.splice(0)));
    return writing;
  };
  return pass(input, async (bytes) => {
    // This holds the client back while the node is behind, and throws if the timer's write failed.
    await writing;
    if (bytes.length === 0) return flush().then(() => stream.write(channels.input, bytes));
    parts.push(bytes);
    size += bytes.length;
    if (size >= blockBytes) return flush();
    cancel ??= clock.timer(gatherMs, () => void flush().catch(() => {}));
  });
}
