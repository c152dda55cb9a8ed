/**
 * Tells users of the backups that other clusters have made in the repository. No restore uses those
 * backups, so an owner who has founded a new cluster after a loss would otherwise think that all is
 * gone. Pure.
 */

import { listed } from '../../lib/listed.ts';
import { plural } from '../../lib/text.ts';
import { otherBackupsPage } from '../../model/backups/settings.ts';
import { formatNodeCommand } from '../../model/cluster/node-command.ts';
import type { BackupRun, OtherBackups } from '../../model/messages/backups.ts';
import type { ClusterView } from '../../model/view.ts';
import { hostnameOf, nodeReference } from '../../tasks/name.ts';
import { formatAge } from './backups.ts';

/** Describes the backups of other clusters among `runs`. Undefined: there are none. */
export function describeOtherBackups(
  view: ClusterView,
  runs: readonly BackupRun[],
  now: number,
): OtherBackups | undefined {
  const others = runs.filter(({ OtherCluster }) => OtherCluster !== undefined);
  const newestOfEach = [...new Map(others.map((run) => [run.OtherCluster, run])).values()];
  const newestAt = newestOfEach
    .map(({ CreatedAt }) => CreatedAt)
    .sort()
    .at(-1);
  if (newestAt === undefined) return undefined;
  const clusterCount = newestOfEach.length;
  const makers = clusterCount === 1 ? 'another cluster' : `${clusterCount} other clusters`;
  const time = `${newestAt.replace(/\.\d+/, '')} (${formatAge(Date.parse(newestAt), now)})`;
  const Summary = `the repository holds ${plural(others.length, 'backup')} of ${makers}, the newest from ${time}. This cluster restores and removes only its own: see ${otherBackupsPage}`;
  if (others.length < runs.length || hasRecordedBackup(view)) return { Summary };
  return { Summary, Advice: adviseOnRestore(view, clusterCount), Runs: others };
}

/** Lists what a command prints of the backups of other clusters among `runs`. */
export function warnOfOtherBackups(view: ClusterView, runs: readonly BackupRun[], now: number): readonly string[] {
  const { Summary = [], Advice = [] } = describeOtherBackups(view, runs, now) ?? {};
  return [Summary, Advice].flat();
}

/** Whether the cluster has saved a volume, perhaps in a repository that it used before. */
function hasRecordedBackup(view: ClusterView): boolean {
  return [...view.list('backup')].some(({ folders }) => folders.some(({ last }) => last !== undefined));
}

/** The most nodes that get a command of their own. */
const leavesMax = 10;

/**
 * Gives the ways that keep this cluster, and then the commands that replace it with the other
 * cluster.
 */
function adviseOnRestore(view: ClusterView, clusterCount: number): string {
  const nodes = [...view.list('node')];
  const leaves = nodes
    .map((node) => `    ${formatNodeCommand('leave --force', nodeReference(view, node))}    # on ${hostnameOf(node)}`)
    .sort()
    .slice(0, leavesMax);
  if (nodes.length > leavesMax) leaves.push('    # and likewise on each other node of this cluster');
  const services = [...view.list('service')].map(({ spec }) => spec.Name).sort();
  const ofServices =
    services.length === 0 ? 'no service' : `${plural(services.length, 'service')} (${listed(services)})`;
  const choice = clusterCount === 1 ? '' : ', and has you choose a cluster with --at';
  return `this cluster has no backup of its own. If it only shares the repository, nothing needs to be done. To keep it and take single volumes from the other backups, follow that page.
To bring the old cluster back with all its data, first make sure that it is gone for good, since a restore takes over every node of it that it can reach.
The commands below discard this cluster: it has ${ofServices}, and its secrets, configs, networks and settings go too. The files of its volumes stay on the hosts. Keep your restic.env at hand, and run as root:

${leaves.join('\n')}
    tscluster restore --from restic.env    # on one of them; it prints the remaining steps${choice}
`;
}
