/** Starts the parts of a process in order and stops them in reverse, even after failures. */
import { type Clock, deadline } from '../../lib/clock.ts';
import { messageOf } from '../../lib/errors.ts';
import type { Log } from '../../lib/log.ts';

/** After this time the process exits even if a part has not stopped. */
const stopLimitMs = 10_000;

export interface Parts {
  /**
   * Registers how a part stops. Throws once the process is ending: the caller must then start
   * nothing more.
   */
  add(stop: () => Promise<void>): void;
}

export interface PartsOptions {
  /** Resolves when the process should exit, with an error on failure. */
  readonly ended: Promise<Error | undefined>;
  readonly clock: Clock;
  readonly log: Log;
}

/**
 * Runs the parts until the process should end, and settles once all parts have stopped. Rejects
 * with the error from `start` or `ended`, if any.
 */
export async function runParts(start: (parts: Parts) => Promise<void>, options: PartsOptions): Promise<void> {
  const { ended, clock, log } = options;
  const stops: (() => Promise<void>)[] = [];
  let isEnding = false;
  const add = (stop: () => Promise<void>) => {
    stops.push(stop);
    if (isEnding) throw new Error('stopping');
  };
  try {
    const failure = await Promise.race([start({ add }).then(() => ended), ended]);
    log.info('stopping');
    if (failure !== undefined) throw failure;
  } finally {
    isEnding = true;
    await deadline(clock, stopLimitMs, stopAll(stops, log), () => new Error('some part does not stop')).catch((error) =>
      log.error(messageOf(error)),
    );
  }
}

async function stopAll(stops: (() => Promise<void>)[], log: Log): Promise<void> {
  for (let stop = stops.pop(); stop !== undefined; stop = stops.pop())
    await stop().catch((error: unknown) => log.error('stopping', { reason: messageOf(error) }));
}
