/** The list of problems as `doctor` answers it, with what was and was not checked. Pure. */

import { plural } from '../../lib/text.ts';
import { getBackupSecretName } from '../../model/backups/restic-env.ts';
import { getReceiverUrl } from '../../model/cluster/notify.ts';
import { type DoctorReport, type Finding, groupNodesMax } from '../../model/messages/doctor.ts';
import { isFault, mergeByCause } from '../../model/problem.ts';
import { clusterRoutes } from '../../model/routes/routing.ts';
import { type ClusterFacts, type Examined, hasLeader, isSilent, namesOf } from '../../problems/facts.ts';
import { problemsOf } from '../../problems/index.ts';
import { skewLimitMs } from '../../problems/measured.ts';
import { isProbed, pairsOf } from '../../problems/packets.ts';

export function reportOf(facts: ClusterFacts): DoctorReport {
  const problems = problemsOf(facts);
  const all = mergeByCause(problems)
    .filter(isFault)
    .map(
      ({ check, subject, text, remedy }): Finding => ({
        check,
        ...(subject.kind === 'node' && { node: subject.name }),
        problem: text,
        remedy: remedy.map(({ on = facts.manager, run }) => ({ on, run })),
      }),
    );
  // Duplicates are dropped, because a network's fault appears as a problem of each service on that
  // network.
  const findings = [...new Map(all.map((one) => [JSON.stringify(one), one])).values()];
  if (!hasLeader(facts)) {
    const unchecked = ['everything on the nodes: only a leader can ask them'];
    return { findings, problems, checked: ['quorum', 'certificates'], unchecked };
  }
  const { checked, unchecked } = coverageOf(facts.nodes);
  const services = facts.view.count('service') === 0 ? [] : ['the tasks and volumes of services'];
  const routes = clusterRoutes(facts.view).length === 0 ? [] : ['the certificates of routes'];
  const backups = getBackupSecretName(facts.view) === '' ? [] : ['the last backup, and what it covers'];
  const messages = getReceiverUrl(facts.view, 'notify') === undefined ? [] : ['the delivery of the last notification'];
  return { findings, problems, checked: [...checked, ...services, ...routes, ...backups, ...messages], unchecked };
}

function coverageOf(nodes: readonly Examined[]): Pick<DoctorReport, 'checked' | 'unchecked'> {
  const probed = nodes.filter(isProbed);
  const answering = nodes.filter((one) => !isSilent(one));
  const unreal = answering.filter((one) => (one.network ?? one.networkError) === undefined);
  const vague = answering.filter(({ clock }) => (clock?.errorMs ?? 0) > skewLimitMs);
  const [pairs, encrypted] = [pairsOf(probed, 'overlay').length / 2, pairsOf(probed, 'encrypted').length / 2];
  const ports = new Set(probed.flatMap(({ probed: result }) => result.ports.map(({ port }) => port))).size;
  const hasTunnel = probed.length > 0 && probed.every(({ network }) => network.hasTunnel === true);
  const when = (isSo: boolean, line: string) => (isSo ? [line] : []);
  return {
    checked: [
      'quorum and certificates',
      `clocks and reported problems of ${plural(answering.length, 'node')}`,
      ...when(
        answering.length > unreal.length,
        `free disk and sync time of ${plural(answering.length - unreal.length, 'node')}`,
      ),
      ...when(
        probed.length > 0,
        `names and the firewall, from a container's network on ${plural(probed.length, 'node')}`,
      ),
      ...when(pairs > 0, `full-sized packets and the way of published ports between ${plural(pairs, 'pair')} of nodes`),
      ...when(pairs > 0 && hasTunnel, `the tunnel and its MTU between ${plural(pairs, 'pair')} of nodes`),
      ...when(encrypted > 0, `encrypted networks between ${plural(encrypted, 'pair')} of nodes`),
      ...when(ports > 0, `${plural(ports, 'published port')}, through a node to a task on another`),
    ],
    unchecked: [
      ...when(answering.length < nodes.length, `${namesOf(nodes.filter(isSilent))}: no answer`),
      ...when(unreal.length > 0, `disks and networks of ${namesOf(unreal)}: they are simulated, as in "tscluster dev"`),
      ...when(vague.length > 0, `the clock of ${namesOf(vague)}: the answers took too long`),
      ...when(
        pairs < (probed.length * (probed.length - 1)) / 2,
        `other pairs: nodes are checked in groups of at most ${groupNodesMax}`,
      ),
      ...when(pairs > 0 && encrypted === 0 && !hasTunnel, 'encrypted networks: no two nodes have a task on one'),
    ],
  };
}
