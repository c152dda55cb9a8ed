/** Node's `Writable`, or anything whose `write` never returns false. */
interface Sink {
  write(chunk: string | Uint8Array): unknown;
  readonly destroyed?: boolean;
  on?(event: 'drain' | 'close', handle: () => void): unknown;
  off?(event: 'drain' | 'close', handle: () => void): unknown;
}

const events = ['drain', 'close'] as const;

/**
 * Writes a chunk, and resolves when the reader has room for more, or has left. A plain `write`
 * never waits. Text is written as bytes, which the client's standard error passes on unescaped.
 */
export function writeTo(sink: Sink, chunk: string | Uint8Array): Promise<void> {
  return new Promise((resolve) => {
    if (sink.destroyed === true || sink.write(typeof chunk === 'string' ? Buffer.from(chunk) : chunk) !== false)
      return resolve();
    const done = () => {
      for (const event of events) sink.off?.(event, done);
      resolve();
    };
    for (const event of events) sink.on?.(event, done);
  });
}
