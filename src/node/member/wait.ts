import { type Clock, sleep } from '../../lib/clock.ts';

export interface Waiting {
  readonly clock: Clock;
  /** The membership has ended. */
  readonly ended: AbortSignal;
}

const lookMs = 25;

/** Waits for the agent. False: the time is up, or the node stops. */
export async function waitUntil({ clock, ended }: Waiting, limitMs: number, isTrue: () => boolean): Promise<boolean> {
  for (const end = clock.monotonic() + limitMs; !isTrue(); await sleep(clock, lookMs))
    if (clock.monotonic() >= end || ended.aborted) return false;
  return true;
}
