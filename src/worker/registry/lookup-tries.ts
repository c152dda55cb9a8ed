/**
 * Repeats the lookup of an image after a passing failure of its registry. A failed lookup leaves a
 * service without a digest, and the next deploy restarts it to add one.
 */
import { Backoff } from '../../lib/backoff.ts';
import { type Clock, sleep } from '../../lib/clock.ts';
import { ClusterError } from '../../lib/errors.ts';
import type { Random } from '../../lib/random.ts';
import { PassingRefusal } from './refusal.ts';

const triesMax = 3;
/** No try begins later than this after the first, because a user waits. */
const lastTryMs = 10_000;
/**
 * The pauses between tries. They get jitter, because a deploy looks up many images at once, and
 * some limits count by the second.
 */
const pausesMs = { firstMs: 2_000, maxMs: 4_000 } as const;
/** Timers may fire a little early. */
const marginMs = 10;
const resetCodes: readonly unknown[] = ['ECONNRESET', 'EPIPE'];

interface TryOptions {
  readonly clock: Clock;
  readonly random: Random;
}

/** Calls `lookUp` until it succeeds, up to three times. Errors: that of the last try. */
export async function repeatLookup<T>(
  { clock, random }: TryOptions,
  lookUp: () => Promise<T>,
  signal?: AbortSignal,
): Promise<T> {
  const endsAt = clock.monotonic() + lastTryMs;
  const backoff = new Backoff({ ...pausesMs, random });
  for (;;) {
    try {
      return await lookUp();
    } catch (error) {
      const pauseMs = Math.max(backoff.nextMs(), findEarliestTryMs(error) + marginMs);
      if (backoff.failures >= triesMax || clock.monotonic() + pauseMs > endsAt) throw error;
      await sleep(clock, pauseMs, signal);
    }
  }
}

/**
 * Returns how soon the registry or one of its mirrors may answer differently. Infinity: not in
 * seconds, as with a wrong name, a closed port or a host without a network.
 */
function findEarliestTryMs(error: unknown): number {
  if (error instanceof PassingRefusal) return error.retryAfterMs;
  if (error instanceof AggregateError) return Math.min(...error.errors.map(findEarliestTryMs));
  if (!(error instanceof Error) || (error instanceof ClusterError && !error.retryable)) return Number.POSITIVE_INFINITY;
  return resetCodes.includes((error as NodeJS.ErrnoException).code) ? 0 : findEarliestTryMs(error.cause);
}
