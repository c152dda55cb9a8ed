/**
 * The one list of what is wrong. `ls`, `ps`, `info`, `explain`, plans, `doctor`, `top`, the
 * dashboard and the metrics show parts of it, and judge nothing themselves.
 *
 * To add a kind, list it in `codes.ts` and yield it in the file of its subject. No view needs to
 * know its code. Work that is merely under way is no problem, and what follows from another problem
 * is left out. Pure.
 */

import type { Service } from '../model/objects.ts';
import type { Problem } from '../model/problem.ts';
import { wholeCluster, withMeasured, worstFirst } from '../model/problem.ts';
import { pauseProblems } from './backup-pauses.ts';
import { backupProblems } from './backups.ts';
import { certificateProblems } from './certificates.ts';
import { dataPathProblems } from './data-path.ts';
import { deadPath } from './dead-path.ts';
import { about, type ClusterFacts, hasLeader } from './facts.ts';
import { warnOfManyImages } from './images.ts';
import { managerProblems, noLeader } from './managers.ts';
import { measuredProblems } from './measured.ts';
import { nodeProblems, ownProblems } from './nodes.ts';
import { findWrongPorts } from './published-ports.ts';
import { proxyProblems } from './routes.ts';
import { serviceProblems } from './services.ts';
import { findSuspendedAccess } from './suspended-access.ts';

/**
 * Lists the cluster's problems, the worst first. `services` are the services to judge, by default
 * all.
 */
export function problemsOf(
  facts: ClusterFacts,
  services: readonly Service[] = [...facts.view.list('service')],
): readonly Problem[] {
  const { view, now, own } = facts;
  const known = [...certificateProblems(facts), ...(own === undefined ? [] : ownProblems(own))];
  // The store may be out of date, except for what this node has reported itself.
  if (!hasLeader(facts)) {
    const nodes = facts.nodes.filter(({ node }) => node.id === own?.nodeId);
    return worstFirst([...about(wholeCluster, [noLeader(facts)]), ...nodeProblems({ ...facts, nodes }), ...known]);
  }
  const dead = deadPath(facts);
  const stored = [
    ...managerProblems(facts),
    ...about(wholeCluster, dead === undefined ? [] : [dead.problem]),
    ...nodeProblems(facts, dead),
    ...known,
    ...about(wholeCluster, dataPathProblems(view)),
    ...about(wholeCluster, proxyProblems(view)),
    ...about(wholeCluster, backupProblems(facts)),
    ...about(wholeCluster, pauseProblems(facts.view)),
    ...about(wholeCluster, warnOfManyImages(view)),
    ...about(wholeCluster, findSuspendedAccess(facts, services)),
    ...services.flatMap(serviceProblems(view, now)),
  ];
  // Leave out lost overlay packets while the tunnel is dead, because their problem would wrongly
  // blame the tunnel's port.
  const measured = measuredProblems(facts).filter(({ check }) => dead === undefined || check !== 'overlay');
  const { portFindings } = facts;
  const ports = portFindings ? services.flatMap((service) => findWrongPorts(view, service, portFindings)) : [];
  return withMeasured(stored, [...measured, ...ports]);
}
