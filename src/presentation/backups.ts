/** Backups in the words that the CLI and the dashboard share. Pure. */

import type { Keep } from '../model/backups/settings.ts';
import type { BackupOfVolume, BackupRun } from '../model/messages/backups.ts';
import type { Level } from './health.ts';

export function formatOutcome({ Failed, Removed }: BackupRun): string {
  const lacks = [Failed > 0 && `${Failed} not saved`, Removed && 'partial', Removed?.Images && 'no images'];
  return lacks.filter(Boolean).join(', ') || 'complete';
}

/** A run of which the retention has removed a part is no trouble, but it restores less. */
export function rateRun({ Failed, Removed }: BackupRun): Level {
  if (Failed > 0) return 'warning';
  return Removed === undefined ? 'ok' : 'idle';
}

export function formatLongestPause(volumes: readonly BackupOfVolume[]): string {
  return `${(Math.max(0, ...volumes.map(({ PausedMs }) => PausedMs)) / 1000).toFixed(1)}s`;
}

/** Writes the rules as `--backup-keep` takes them: `7d,8w`. */
export function formatKeep(keep: Keep): string {
  return Object.entries(keep)
    .map(([unit, count]) => `${count}${unit}`)
    .join();
}
