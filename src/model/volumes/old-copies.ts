/** Which of the copies that moves have left a prune may delete, and a move may replace. Pure. */

import { importUser, listUses, type VolumeFacts, type VolumeSettings } from './volume.ts';

type Copy = Omit<VolumeFacts, keyof VolumeSettings>;

/**
 * Whether `current` has taken the place of the `marked` copy: it is the same folder, or a restore
 * or import has replaced that folder since. An empty start replaces nothing, so after one the
 * marked copy may be all that is left of the data.
 *
 * A restore or import cannot simply keep `createdAt`, because retention reads from that time which
 * backup was the last of the replaced files.
 */
export function hasTakenPlaceOf(current: Copy, marked: Copy): boolean {
  if (current.createdAt === marked.createdAt) return true;
  if (!listUses(current).some(({ usedBy }) => usedBy === importUser)) return false;
  const [now, then] = [current.stamp, marked.stamp];
  // A folder that no task has owned has no stamp, so only the nodes' clocks can order it.
  if (now === undefined || then === undefined) return current.createdAt > marked.createdAt;
  return now.lineage === then.lineage && now.generation >= (marked.mark?.oldGeneration ?? then.generation);
}
