import type { Clock } from '../../lib/clock.ts';

/** The browser's clock. */
export const clock: Clock = {
  now: () => Date.now(),
  monotonic: () => performance.now(),
  timer(delayMs, run) {
    const handle = window.setTimeout(run, delayMs);
    return () => window.clearTimeout(handle);
  },
  defer: (run) => queueMicrotask(run),
};
