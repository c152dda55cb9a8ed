import type { Runtime } from 'raft-ts';
import type { Clock } from '../../lib/clock.ts';
import type { Random } from '../../lib/random.ts';

/** Wraps the daemon's clock and random source as raft-ts's runtime. */
export function raftRuntime(clock: Clock, random: Random): Runtime {
  return {
    now: () => clock.monotonic(),
    setTimer: (delayMs, run) => clock.timer(delayMs, run),
    defer: (run) => clock.defer(run),
    random: { uint32: () => random.uint32() },
  };
}
