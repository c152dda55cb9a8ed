/** The words of an explanation that the command line and the dashboard share. Pure. */
import { unplacedPrefix } from '../model/messages/explain.ts';

/**
 * Returns the reason in the wait of a task that has no node, and undefined for any other wait. The
 * reason is a clause of its own, which cannot follow "waits for".
 */
export function readPendingReason(waitsFor: string): string | undefined {
  return waitsFor.startsWith(unplacedPrefix) ? waitsFor.slice(unplacedPrefix.length) : undefined;
}
