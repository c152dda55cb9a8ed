/** Time limits for streams and promises that may hang. */
import type { Runtime } from '../ports.ts';

/** Calls `expire` when `alive` was not called for `limitMs`. */
export class Watchdog {
  readonly #runtime: Runtime;
  readonly #limitMs: number;
  readonly #expire: () => void;
  #aliveMs: number;
  #cancel: (() => void) | undefined;

  constructor(runtime: Runtime, limitMs: number, expire: () => void) {
    this.#runtime = runtime;
    this.#limitMs = limitMs;
    this.#expire = expire;
    this.#aliveMs = runtime.now();
    this.#arm(limitMs);
  }

  /** Records a sign of life. This must be cheap, because it is called for each chunk. */
  alive(): void {
    this.#aliveMs = this.#runtime.now();
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = undefined;
  }

  #arm(delayMs: number): void {
    this.#cancel = this.#runtime.setTimer(delayMs, () => {
      const leftMs = this.#aliveMs + this.#limitMs - this.#runtime.now();
      if (leftMs > 0) this.#arm(leftMs);
      else this.#expire();
    });
  }
}

/** Ends a snapshot transfer although nothing has failed. */
export class SnapshotRefused extends Error {
  override readonly name = 'SnapshotRefused';
}

/** Aborts a snapshot transfer that makes no progress. */
export function watch(
  { runtime, snapshotStallMs }: { readonly runtime: Runtime; readonly snapshotStallMs: number },
  abort: AbortController,
): Watchdog {
  const expire = () => abort.abort(new SnapshotRefused('the snapshot transfer made no progress'));
  return new Watchdog(runtime, snapshotStallMs, expire);
}

export function whyOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Settles like `work`. Rejects with the signal's reason when that comes first. */
export async function orAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T> {
  const { aborted, stop } = abortOf(signal);
  work.catch(() => {});
  try {
    return await Promise.race([work, aborted]);
  } finally {
    stop();
  }
}

/** Yields the chunks of the source. Throws the signal's reason even while the source is silent. */
export async function* abortable(
  chunks: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void> {
  const source = chunks[Symbol.asyncIterator]();
  try {
    for (;;) {
      // Each chunk has its own race. A race with one promise for the whole stream would keep every
      // chunk in memory until the stream's end.
      const next = await orAborted(source.next(), signal);
      if (next.done === true) return;
      yield next.value;
    }
  } finally {
    // This is not awaited, since the source may hang.
    source.return?.().catch(() => {});
  }
}

/**
 * Yields the chunks of the source. Calls `noticed` for each one, and `broken` when the source
 * fails.
 */
export async function* observed(
  chunks: AsyncIterable<Uint8Array>,
  hooks: { readonly noticed: (bytes: number) => void; readonly broken: (error: unknown) => never },
): AsyncGenerator<Uint8Array, void> {
  const source = chunks[Symbol.asyncIterator]();
  try {
    for (;;) {
      const next = await source.next().catch(hooks.broken);
      hooks.noticed(next.done === true ? 0 : next.value.length);
      if (next.done === true) return;
      yield next.value;
    }
  } finally {
    await source.return?.();
  }
}

function abortOf(signal: AbortSignal): { readonly aborted: Promise<never>; readonly stop: () => void } {
  let onAbort = (): void => {};
  const aborted = new Promise<never>((_, reject) => {
    onAbort = () => reject(signal.reason);
    if (signal.aborted) onAbort();
    else signal.addEventListener('abort', onAbort, { once: true });
  });
  aborted.catch(() => {});
  return { aborted, stop: () => signal.removeEventListener('abort', onAbort) };
}
