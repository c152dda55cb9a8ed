/**
 * Frees the buffers of a large transfer early. They are outside V8's heap and hardly fill it, so
 * tens of megabytes would pile up and cause full collections. A minor one takes about 1 ms.
 */
import { runInNewContext } from 'node:vm';

const collectEveryBytes = 2 * 1024 * 1024;

let spentBytes = 0;
let collect: ((options: { type: 'minor' }) => void) | undefined;

/**
 * Counts the bytes of used buffers, and runs a minor collection once enough have piled up. Collects
 * nothing unless the process has `--expose-gc`, which only new contexts see.
 */
export function noteUnusedBytes(bytes: number): void {
  spentBytes += bytes;
  if (spentBytes < collectEveryBytes) return;
  spentBytes = 0;
  collect ??= runInNewContext('globalThis.gc ?? (() => {})') as NonNullable<typeof collect>;
  collect({ type: 'minor' });
}
