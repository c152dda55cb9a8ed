/** The output of a command ends soon after the command, even if its children keep the pipe open. */
import type { Readable } from 'node:stream';
import type { Clock } from '../../../lib/clock.ts';

/**
 * The output ends two seconds after the command, as in Docker. The time is counted in ticks, so
 * that a pause of the daemon counts as only one.
 */
const tickMs = 100;
const ticksMax = 20;
/** More than the pipes between the command and the daemon can hold at its exit. */
const bufferedBytesMax = 2 * 1024 * 1024;

/**
 * Yields a command's output until the pipe closes, or until two seconds after the command's exit.
 * Only time without output counts, so a slow reader still gets all that the command wrote. A child
 * that never pauses is cut off once the command's own output must have been read.
 */
export async function* outputUntil(
  exited: Promise<unknown>,
  pipe: Readable,
  clock: Clock,
  chunks: AsyncIterable<Buffer> = pipe,
): AsyncGenerator<Uint8Array> {
  let [ticks, silentTicks, bytes, bytesAtExit] = [0, 0, 0, 0];
  let isWaiting = true;
  let isCut = false;
  let cancel = () => {};
  const wait = () => {
    if (!pipe.destroyed) cancel = clock.timer(tickMs, tick);
  };
  const tick = () => {
    ticks += 1;
    if (isWaiting) silentTicks += 1;
    isCut = silentTicks >= ticksMax || (ticks >= ticksMax && bytes - bytesAtExit > bufferedBytesMax);
    if (isCut) pipe.destroy();
    wait();
  };
  const onExit = () => {
    bytesAtExit = bytes;
    wait();
  };
  exited.then(onExit, onExit);
  try {
    for await (const chunk of chunks) {
      bytes += chunk.length;
      isWaiting = false;
      yield chunk;
      isWaiting = true;
    }
  } catch (error) {
    if (!isCut) throw error;
  } finally {
    cancel();
  }
}
