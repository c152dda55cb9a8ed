/** The runs in a repository as the API shows them. Pure. */

import { defined } from '../../lib/defined.ts';
import type { BackupRun } from '../../model/messages/backups.ts';
import { countRemovedVolumes, parseRuns, type Run } from './catalogue.ts';
import type { Snapshot } from './repository.ts';

/** Lists the runs of all clusters, those of each oldest first, and marks the other clusters'. */
export function listRunDocuments(snapshots: readonly Snapshot[], ownClusterId: string): readonly BackupRun[] {
  return parseRuns(snapshots).map((run) => ({
    ...toDocument(run),
    ...(run.clusterId !== ownClusterId && { OtherCluster: run.clusterId }),
  }));
}

function toDocument(run: Run): BackupRun {
  const { id, at, failed, removed, hasLostImages, images, volumes } = run;
  return {
    ID: id,
    CreatedAt: new Date(at).toISOString(),
    Size: volumes.reduce((sum, { bytes }) => sum + bytes, images?.bytes ?? 0),
    Failed: failed,
    ...(removed > 0 && { Removed: { Volumes: countRemovedVolumes(run), Images: hasLostImages } }),
    Volumes: volumes.map(({ volume, hostname, slots, bytes, pausedMs, changedFiles }) => ({
      Name: volume,
      Node: hostname,
      Slots: slots,
      Size: bytes,
      PausedMs: pausedMs,
      ...defined({ ChangedFiles: changedFiles }),
    })),
  };
}
