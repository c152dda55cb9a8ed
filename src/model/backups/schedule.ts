/** When the next backup is due. Pure. */

import type { Cluster } from '../cluster/cluster.ts';
import type { Labels } from '../spec.ts';
import { parseCron } from '../values/cron.ts';
import { backupSettings } from './settings.ts';

/**
 * How a run that ended without a manifest is retried. The second retry comes after the half hour
 * for which the lock of a dead restic holds.
 */
const retry = { afterMs: 20 * 60_000, timesMax: 2 };
/**
 * A stored time that lies further in the future than this comes from a clock that was wrong. Such a
 * time is ignored, so that it does not put off all runs.
 */
const aheadMaxMs = 3_600_000;

/** Checks the cluster's labels for backups. Errors: `invalid`. */
export function checkBackupSettings(labels: Labels): void {
  for (const { parse } of Object.values(backupSettings)) parse(labels);
  parseCron(backupSettings.backupSchedule.read(labels), 'UTC');
}

/**
 * Returns when the next run is due, in ms since the epoch: in the past while that run has not
 * ended, and infinite if none is due.
 */
export function computeNextBackupAt({ spec, meta, backups }: Cluster, now: number): number {
  const { since = meta.createdAt, isHeld, last } = backups ?? {};
  if (backupSettings.backupTo.read(spec.Labels) === '' || isHeld) return Number.POSITIVE_INFINITY;
  const after = Math.max(0, ...[since, last?.endedAt ?? 0].filter((time) => time <= now + aheadMaxMs));
  // A run that has saved some volumes is not repeated, because every run pauses the databases.
  const isRetried = last !== undefined && last.cuts > 0 && last.cuts <= retry.timesMax;
  try {
    const due = parseCron(backupSettings.backupSchedule.read(spec.Labels), 'UTC')(after);
    return isRetried ? Math.min(due, last.endedAt + retry.afterMs) : due;
  } catch {
    return Number.POSITIVE_INFINITY; // a stored schedule may never have been checked
  }
}
