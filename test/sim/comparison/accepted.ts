/**
 * The differences from the last release that are intended. Each is a kind of case, never a seed.
 * Empty this list after a release, which then has them itself.
 */
import type { Difference } from './differences.ts';
import type { Ending, List } from './list.ts';

/** One list, played on both builds. */
export interface Pair {
  readonly list: List;
  readonly base: Ending;
  readonly candidate: Ending;
}

export interface AcceptedKind {
  readonly name: string;
  /** Why the new result is the right one. */
  readonly reason: string;
  /** Words of the changelog's line about it. */
  readonly changelog: string;
  covers(difference: Difference, pair: Pair): boolean;
}

export const acceptedKinds: readonly AcceptedKind[] = [];
