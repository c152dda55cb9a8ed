/** Keeps pulls from filling the disk of the data directory, which has Raft's log and the tasks. */
import { type Clock, sleep } from '../../../lib/clock.ts';
import { ClusterError } from '../../../lib/errors.ts';
import type { DiskSpace } from '../../executor/port.ts';

export interface ReserveOptions {
  readonly clock: Clock;
  /** Measures the disks. The first is that of the data directory. */
  disks(): Promise<readonly DiskSpace[]>;
  /**
   * Returns the text that a refusal ends with. Only a manager keeps images that its node cannot
   * remove by itself.
   */
  readonly describeUnneeded?: (() => string) | undefined;
}

/**
 * The space that a pull must leave free. It is far less than a push leaves, because a node that is
 * short of space must still take over tasks.
 */
export const reserveBytes = 500e6;
const checkMs = 100;

/**
 * Returns an error if `comingBytes` more would go below the reserve. The error is not retried, so
 * the pull frees its bytes at once, and the task may go elsewhere.
 */
async function refusal(options: ReserveOptions, comingBytes: number): Promise<ClusterError | undefined> {
  const [disk] = await options.disks();
  if (disk?.hasImages !== true || disk.freeBytes - comingBytes >= reserveBytes) return undefined;
  const message = `the image would leave less than ${reserveBytes / 1e6} MB free on the disk of ${disk.path}: free some space (see "tscluster image ls" and "tscluster volume ls")${options.describeUnneeded?.() ?? ''}`;
  return new ClusterError('exhausted', message, { retryable: false });
}

export async function assertReserve(options: ReserveOptions, comingBytes: number): Promise<void> {
  const error = await refusal(options, comingBytes);
  if (error !== undefined) throw error;
}

/**
 * Runs `pull`, and ends it if the disk reaches the reserve. This has to be watched, because no
 * manifest says how large a layer is once unpacked.
 */
export async function aboveReserve<T>(options: ReserveOptions, pull: (full: AbortSignal) => Promise<T>): Promise<T> {
  const [full, done] = [new AbortController(), new AbortController()];
  const watch = async () => {
    while (!full.signal.aborted) {
      await sleep(options.clock, checkMs, done.signal);
      const error = await refusal(options, 0).catch(() => undefined);
      if (error !== undefined) full.abort(error);
    }
  };
  watch().catch(() => {});
  try {
    return await pull(full.signal);
  } catch (error) {
    full.signal.throwIfAborted();
    throw error;
  } finally {
    done.abort();
  }
}
