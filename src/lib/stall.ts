import { abortable } from './abortable.ts';
import type { Clock } from './clock.ts';
import { ClusterError } from './errors.ts';

/**
 * The limit is long because writing a full page cache to a slow disk shows no progress for minutes.
 */
export const stallLimitMs = 10 * 60_000;

/**
 * Runs `work`, and fails with `failed_precondition` once `work` has not called `onProgress` for
 * `stallLimitMs`. The signal `stalled` aborts first. This function then does not wait for `work`,
 * which may hang on a dead disk.
 */
export async function unlessStalled<T>(
  clock: Clock,
  what: string,
  work: (onProgress: () => void, stalled: AbortSignal) => Promise<T>,
): Promise<T> {
  const stall = new AbortController();
  let dueAt = clock.monotonic() + stallLimitMs;
  const check = () => {
    const text = `${what} has made no progress for ${stallLimitMs / 60_000} minutes: check the disks and the network`;
    if (clock.monotonic() < dueAt) cancel = clock.timer(Math.ceil(dueAt - clock.monotonic()), check);
    else stall.abort(new ClusterError('failed_precondition', text));
  };
  let cancel = clock.timer(stallLimitMs, check);
  const onProgress = () => {
    dueAt = clock.monotonic() + stallLimitMs;
  };
  try {
    return await abortable(work(onProgress, stall.signal), stall.signal);
  } finally {
    cancel();
  }
}
