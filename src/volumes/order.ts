/**
 * Orders the copies of one lineage (rule 6 of `model/volumes/claim.ts`). Placement, backups,
 * restores, prunes and advice all use this order. The order reads no record of a move, because a
 * recovery may have set that record back. Pure.
 */

import type { Claim } from '../model/volumes/claim.ts';
import type { ReportedVolume } from '../model/volumes/volume.ts';

/** What the order reads of a copy. */
export interface CopyFacts {
  readonly claim?: Pick<Claim, 'stamp'> | undefined;
  readonly reported?: Pick<ReportedVolume, 'stamp' | 'mark'> | undefined;
}

/**
 * Says whether `one` has later or earlier files than `other`. The generation decides, and then the
 * mark, because a move takes the stamp along and marks the copy that it leaves. After `unknown`,
 * only a user may delete or replace either copy: a moved copy and a cloned disk look the same.
 */
export function compareCopies(one: CopyFacts, other: CopyFacts): 'later' | 'earlier' | 'unknown' {
  const lead = getGeneration(one) - getGeneration(other) || rankMark(one) - rankMark(other);
  if (lead === 0) return 'unknown';
  return lead > 0 ? 'later' : 'earlier';
}

/**
 * Lists the copies than which no other copy is later. If there are several, their order is unknown.
 */
export function listLatest<Copy extends CopyFacts>(copies: readonly Copy[]): readonly Copy[] {
  return copies.filter((copy) => !copies.some((other) => compareCopies(other, copy) === 'later'));
}

/** Whether the node has a whole set of files, however old. */
export function isWhole({ reported }: CopyFacts): boolean {
  return reported !== undefined && (reported.mark?.state !== 'partial' || reported.mark.replaces !== undefined);
}

/**
 * Returns the copy's generation, by its claim or its disk, whichever is higher. A user's choice
 * gives the claim a new generation, so the chosen copy wins before its disk has heard of the
 * choice.
 */
function getGeneration(copy: CopyFacts): number {
  const claimed = copy.claim?.stamp;
  const { stamp, mark } = copy.reported ?? {};
  const counts = stamp !== undefined && isWhole(copy) && stamp.lineage === (claimed ?? stamp).lineage;
  return Math.max(claimed?.generation ?? 0, counts ? (mark?.oldGeneration ?? stamp.generation) : 0);
}

function rankMark({ reported }: CopyFacts): number {
  const mark = reported?.mark;
  if (mark === undefined) return 2;
  // Without `oldGeneration`, a partial copy has the stamp of files that it has not received yet.
  return mark.state === 'old' || mark.oldGeneration !== undefined ? 1 : 0;
}
