/** Advice on the pauses of the last backup, before they outgrow their limit. Pure. */

import { listed } from '../lib/listed.ts';
import { backupSettings } from '../model/backups/settings.ts';
import type { Service } from '../model/objects.ts';
import { formatDuration } from '../model/values/duration.ts';
import type { ClusterView } from '../model/view.ts';
import { listConsumers, listCopies } from '../volumes/claims.ts';
import type { Found } from './facts.ts';

/**
 * A pause longer than this gets advice. Health checks and clients commonly give up after some
 * multiple of this time.
 */
const noticedMs = 10_000;

export function* pauseProblems(view: ClusterView): Iterable<Found> {
  const cluster = view.cluster();
  const limitMs = backupSettings.backupPause.read(cluster?.spec.Labels);
  const long = (cluster?.backups?.last?.pauses ?? []).filter(({ ms }) => ms > Math.min(noticedMs, limitMs / 2));
  if (long.length === 0) return;
  const pauses = long.map(({ volumes, ms }) => `${listed(volumes)} for ${(ms / 1000).toFixed(1)} s`);
  const volumes = long.flatMap((one) => one.volumes);
  const callers = listCheckedCallers(view, volumes);
  const text = [
    `the last backup paused the tasks of ${pauses.join(', and those of ')}, and a backup fails at ${formatDuration(limitMs * 1e6)}.`,
    `Their callers get no answer meanwhile, and are replaced if their health checks fail for that${callers.length === 0 ? '' : `: see those of ${listed(callers)}`}.`,
    'Give such checks more retries, keep the volumes on XFS or btrfs, save a dump and set x-backup: false, set x-backup: live for independent files, or change --backup-schedule or --backup-pause',
  ].join(' ');
  yield { code: 'backup-pause-long', level: 'advice', check: 'backups', text };
}

/** Lists the services that have a health check, and share a network with a paused service. */
function listCheckedCallers(view: ClusterView, volumes: readonly string[]): readonly string[] {
  const consumers = volumes.flatMap((name) => listCopies(view, name)).flatMap((copy) => listConsumers(view, copy));
  const paused = consumers.flatMap(({ spec }) => view.serviceByName(spec.Name) ?? []);
  const networksOf = ({ spec }: Service) => (spec.TaskTemplate.Networks ?? []).map(({ Target }) => Target);
  const networks = new Set(paused.flatMap(networksOf));
  const hasCheck = ({ spec }: Service) => {
    const check = spec.TaskTemplate.ContainerSpec.Healthcheck;
    return check !== undefined && check.Test?.[0] !== 'NONE';
  };
  return [...view.list('service')]
    .filter((one) => !paused.includes(one) && hasCheck(one) && networksOf(one).some((id) => networks.has(id)))
    .map(({ spec }) => spec.Name)
    .sort();
}
