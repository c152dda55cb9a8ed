import type { Clock } from '../../lib/clock.ts';
import { pollUntil } from '../../lib/poll.ts';

export interface Waiting {
  readonly clock: Clock;
  /** Aborts when the membership has ended. */
  readonly ended: AbortSignal;
}

const lookMs = 25;

/**
 * Waits for a condition that the agent brings about. Returns false if the time is up or the node
 * stops first.
 */
export async function waitUntil({ clock, ended }: Waiting, limitMs: number, isTrue: () => boolean): Promise<boolean> {
  await pollUntil(clock, { limitMs, everyMs: lookMs }, () => isTrue() || ended.aborted);
  return isTrue();
}
