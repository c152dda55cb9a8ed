/**
 * When all daemons restart together, which pauses the cluster, and when a run goes on with a pause
 * that an earlier run has begun. Pure.
 */
import type { ApiNode } from '../../client/index.ts';
import { isTooOld } from '../../model/oldest-peer.ts';
import { isCurrent, isMember, isNewer, type Seen, versionOf } from './plan.ts';
import type { Release } from './release.ts';
import type { Pause } from './scripts.ts';

export function getNodeId({ facts, info }: Seen): string {
  return info?.Swarm.NodeID || (facts.node?.nodeId ?? '');
}

/**
 * Whether the host is a manager. Its certificate says so also while its daemon is stopped or
 * locked.
 */
export function hasManager({ facts, info }: Seen): boolean {
  return info?.Swarm.ControlAvailable === true || facts.node?.role === 'manager';
}

/** Whether a member among these hosts cannot share a cluster with the release. */
function needsPause(hosts: readonly Seen[]): boolean {
  return hosts.some((host) => isMember(host) && isTooOld(versionOf(host)));
}

/**
 * Whether all managers among these hosts need the release. Otherwise one that has it may lead, and
 * would replace the tasks of a node that is stopped while apt works.
 */
export function restartsAllManagers(hosts: readonly Seen[], release: Release): boolean {
  const managers = hosts.filter(hasManager);
  return managers.length > 0 && !managers.some((host) => isCurrent(host, release));
}

/**
 * Lists the members whose daemons stop for an upgrade. Beside a leader that stays, those are only
 * the ones that are too old, for which the leader waits longer.
 */
export function listStopping<T extends Seen>(members: readonly T[], release: Release): readonly T[] {
  const tooOld = members.filter((host) => needsPause([host]));
  if (tooOld.length === 0 || !restartsAllManagers(members, release)) return tooOld;
  return members.filter((host) => !isCurrent(host, release));
}

/**
 * Names the nodes that would stay behind when all daemons restart. A node that is down does not
 * count, or it would block every repair: the leader refuses it if it returns.
 */
export function unnamedObstacles(
  hosts: readonly Seen[],
  nodes: readonly ApiNode[],
  release: Release,
  isPaused = needsPause(hosts),
): readonly string[] {
  const named = hosts.map(getNodeId);
  const others = nodes
    .filter(({ ID, Status }) => Status.State !== 'down' && !named.includes(ID))
    .map(({ ID, Description }) => ({
      name: Description.Hostname ?? ID,
      version: Description.Engine?.EngineVersion ?? '',
    }))
    .filter(({ version }) => version !== release.version);
  if (!isPaused && !others.some(({ version }) => isTooOld(version))) return [];
  return others.map(
    ({ name, version }) =>
      `${name} has ${version || 'another version'}, and all nodes must get ${release.version} together: name its host too`,
  );
}

/** Names the members whose daemon is stopped. */
export function stoppedObstacles(hosts: readonly Seen[]): readonly string[] {
  return hosts
    .filter(({ facts, info }) => info === undefined && facts.hasIdentity)
    .map(({ name, facts }) => {
      const stopped = `${name}: it has the data of a cluster, but no daemon answers: start it (systemctl start tscluster)`;
      if (!isTooOld(facts.installed)) return stopped;
      return `${stopped}. If other nodes have a newer release than its ${facts.installed} by now, install the package there with apt-get instead`;
    });
}

/**
 * Finds the pause that an earlier run has left unfinished. One whose daemons all run one version is
 * over, whether they have the new package or someone has started the old ones again.
 */
export function findPause(hosts: readonly Seen[]): Pause | undefined {
  const paused = hosts.filter(({ facts }) => facts.pause !== undefined);
  const versions = new Set(paused.map(({ info }) => info?.ServerVersion));
  return versions.size > 1 || versions.has(undefined) ? paused[0]?.facts.pause : undefined;
}

/** Lists the hosts of a pause that have yet to get the release, or to start it. */
export function listUnfinished<T extends Seen>(hosts: readonly T[], pause: Pause, release: Release): readonly T[] {
  return hosts.filter((host) => Object.hasOwn(pause.hosts, getNodeId(host)) && !isCurrent(host, release));
}

/** Names the hosts of a pause that are not among `hosts`, and the way without them. */
export function missingObstacles(hosts: readonly Seen[], pause: Pause): readonly string[] {
  const named = hosts.map(getNodeId);
  const missing = Object.entries(pause.hosts).filter(([id]) => !named.includes(id));
  if (missing.length === 0) return [];
  return [
    ...missing.map(([, name]) => `${name} is part of the run that broke off: name it too`),
    'If a host is lost, finish by hand on the others, the managers last: apt-get install /var/lib/tscluster-install/tscluster.deb; systemctl start tscluster',
  ];
}

/** The first release whose daemons wait at a state that is too new, and restore in place. */
const firstRestoringRelease = '0.11.0';

/** Says why `--restore` cannot go back to this release. */
export function earlyReleaseObstacles({ version }: Release): readonly string[] {
  if (!isNewer(firstRestoringRelease, version)) return [];
  return [
    `--restore needs a --package of ${firstRestoringRelease} or later, and this one is ${version}`,
    `${firstRestoringRelease} goes back to 0.10.0 without a backup: run "apt-get install --allow-downgrades" with the old package on one node after the other`,
  ];
}

/**
 * Says why these hosts cannot go back to the release, and to a backup of the cluster `clusterId`.
 */
export function restoreObstacles(hosts: readonly Seen[], clusterId: string, release: Release): readonly string[] {
  const obstacles = hosts.flatMap((host) => {
    const first = hosts.find((other) => getNodeId(other) === getNodeId(host));
    const version = versionOf(host);
    if (host.facts.node?.clusterId !== clusterId)
      return `${host.name}: it is no node of the backup's cluster: leave it out, or give another file`;
    if (first !== host) return `${host.name}: it is the same node as ${first?.name}: name it once`;
    if (version !== '' && isNewer(release.version, version))
      return `${host.name}: it has ${version}, which is older than ${release.version}: upgrade without --restore`;
    return [];
  });
  return hosts.some(hasManager) ? obstacles : [...obstacles, 'no named host is a manager: name all nodes'];
}
