/**
 * The volumes that no node has any more, and for which a slot waits instead of starting empty (rule
 * 8 of `model/volumes/claim.ts`). Pure.
 */

import type { BackupRecord, SavedClaim } from '../model/backups/backup.ts';
import type { ClusterView } from '../model/view.ts';
import { findPresentCopy, listBackupRecords } from './backups/backups.ts';
import { findRecordedCopy, listRecordedConsumers } from './claims.ts';
import { getFailoverDelayMs, type VolumeConsumer } from './consumers.ts';
import { findHome } from './home.ts';

export interface LostVolume {
  readonly volume: string;
  readonly lineage: string;
  readonly backup: BackupRecord | undefined;
}

/** Lists the slot's owned volumes that only a backup or the disk of a removed node has. */
export function listLostVolumes(view: ClusterView, consumer: VolumeConsumer): readonly LostVolume[] {
  return consumer.own.flatMap((volume) => {
    const backup = findAwaited(view, consumer, listBackupRecords(view, volume));
    const lost = backup ?? findAwaited(view, consumer, listRemovedClaims(view, volume));
    // Without a backup, a slot waits at the old copy that a move has left, which says more.
    const hasOldCopy = () => backup === undefined && findHome(view, consumer, volume)?.reported?.mark !== undefined;
    return lost === undefined || hasOldCopy() ? [] : { volume, lineage: lost.lineage, backup };
  });
}

/** Lists the claims that owners had on removed nodes, newest first. */
function listRemovedClaims(view: ClusterView, name: string): readonly SavedClaim[] {
  return (view.cluster()?.lostClaims ?? [])
    .flatMap(({ volume, stamp, slots }) => (volume === name && stamp ? { ...stamp, volume, slots } : []))
    .toReversed();
}

/** Finds the one of a volume's recorded copies that the slot needs, and that no node has. */
function findAwaited<Copy extends SavedClaim>(
  view: ClusterView,
  consumer: VolumeConsumer,
  recorded: readonly Copy[],
): Copy | undefined {
  const lost = recorded.filter((one) => findPresentCopy(view, one) === undefined);
  const volume = lost[0]?.volume;
  // Nothing is lost, or the slot itself has a claim. The claim of another replica does not count.
  if (volume === undefined || findRecordedCopy(view, consumer, volume)?.claim?.slots.includes(consumer.slot))
    return undefined;
  // A service that was renamed meanwhile is in no record.
  const hasOwnedCopy = findHome(view, consumer, volume)?.claim?.stamp !== undefined;
  const own = lost.find(({ slots }) => slots.includes(consumer.slot)) ?? (hasOwnedCopy ? undefined : lost[0]);
  return own !== undefined && waitsForFiles(view, consumer, own) ? own : undefined;
}

/**
 * Whether the consumer waits for these files instead of starting empty. It does unless it and all
 * owners have a failover delay.
 */
export function waitsForFiles(
  view: ClusterView,
  consumer: VolumeConsumer,
  claim: Pick<SavedClaim, 'volume' | 'slots'>,
): boolean {
  const owners = listRecordedConsumers(view, claim).filter(({ own }) => own.includes(claim.volume));
  return [consumer, ...owners].some((one) => !Number.isFinite(getFailoverDelayMs(one)));
}
