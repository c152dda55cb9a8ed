/** Finds the state of a lost cluster in its repository. */

import { ClusterError, invalid } from '../../lib/errors.ts';
import { listed } from '../../lib/listed.ts';
import { plural } from '../../lib/text.ts';
import { countRemovedVolumes, lookUpRun, parseRuns, type Run } from '../../manager/backups/catalogue.ts';
import type { Repository } from '../../manager/backups/repository.ts';
import { readState } from '../../manager/backups/state-archive.ts';
import type { RunMark } from '../../model/backups/backup.ts';

/**
 * Fetches the cluster's state from a backup run. `at` is the run's id, or empty for the newest run.
 * `mustBeWhole` refuses a run that has lost snapshots. Errors: `not_found`, `invalid`,
 * `failed_precondition`, and the repository's.
 */
export async function fetchState(
  repository: Repository,
  at: string,
  mustBeWhole = false,
): Promise<{ readonly file: Buffer; readonly secret: string; readonly run: RunMark }> {
  const { signal } = new AbortController();
  await repository.open(signal);
  const runs = parseRuns(await repository.snapshots(signal));
  const newest = [...new Map(runs.map((run) => [run.clusterId, run])).values()];
  if (at === '' && newest.length > 1) {
    const choices = newest.map(({ id, at: time, clusterId, volumes }) => {
      const names = volumes.slice(0, 3).map(({ volume }) => ` ${volume}`);
      return `${id} (cluster ${clusterId}, ${new Date(time).toISOString()}${names.length > 0 ? ',' : ''}${names.join('')})`;
    });
    throw invalid(`the repository has backups of ${newest.length} clusters: choose with --at ${choices.join(' or ')}`);
  }
  const run = at === '' ? newest[0] : lookUpRun(runs, at);
  if (run === undefined) throw new ClusterError('not_found', 'the repository has no complete backup of a cluster');
  if (mustBeWhole && run.removed > 0)
    throw new ClusterError('failed_precondition', describeLosses(run), { details: { code: 'partial_backup' } });
  return { ...(await readState(repository, run, signal)), run: { id: run.id, at: run.at } };
}

/** Says what a cluster from this partial run would lack, and where to get that. */
function describeLosses(run: Run): string {
  const count = countRemovedVolumes(run);
  const lost = [...(run.hasLostImages ? ['its pushed images'] : []), ...(count > 0 ? [plural(count, 'volume')] : [])];
  const names = [...new Set(run.volumes.map(({ volume }) => volume))].sort();
  return [
    `backup ${run.id} is partial: it has lost ${listed(lost)}, and has only ${listed(["the cluster's state", ...names])}.`,
    ...(run.hasLostImages
      ? [
          'Services with a pushed image wait until "tscluster volume restore --all" finds it in a newer backup, or you push it again.',
        ]
      : []),
    ...(count > 0 ? ['"tscluster volume restore --all" without --at takes the newest backup of each volume.'] : []),
    'To get only a volume back, use "tscluster volume restore" in the running cluster',
  ].join(' ');
}
