import { onBrokenInvariant } from '../../lib/assert.ts';
import { BoundedCache } from '../../lib/bounded-cache.ts';
import { ClusterError } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';

/** Bounds the cache that keeps a bug from being logged on every retry. */
const loggedMax = 1_000;

/**
 * Handles the daemon's own bugs. If in-memory state may be corrupt, calls `end` even when the error
 * is caught. An invalid store object is only skipped. Returns the handler for uncaught errors.
 */
export function handleBugs(log: Log, end: (failure: Error) => void): (reason: unknown) => void {
  const logged = new BoundedCache<string, true>(loggedMax);
  const isNew = ({ message }: Error) => {
    const isKnown = logged.get(message) === true;
    logged.set(message, true);
    return !isKnown;
  };
  const stop = (reason: unknown) => {
    const error = reason instanceof Error ? reason : new Error(String(reason));
    if (!isNew(error)) return;
    log.error('this is a bug: the daemon stops rather than go on with wrong state', {
      reason: error.stack ?? error.message,
    });
    end(new ClusterError('internal', error.message, { cause: error }));
  };
  onBrokenInvariant((error, wrong) => {
    if (wrong === 'process') stop(error);
    else if (isNew(error)) log.error('this is a bug: an object is left out', { reason: error.message });
  });
  return stop;
}
