/** Makes findings of facts. Each cause is told once, and what follows from it is left out. Pure. */

import { plural } from '../../lib/text.ts';
import { isManagerProblem } from '../../model/manager-problem.ts';
import { type DoctorReport, type Finding, groupNodesMax } from '../../model/messages/doctor.ts';
import { type ClusterFacts, commandsIn, type Examined, namesOf, on, restart } from './facts.ts';
import { isProbed, packetFindings, pairsOf } from './packets.ts';

/** Certificates and the order of events suffer before Raft does, which compares no clocks. */
const skewLimitMs = 5_000;
/** Every change waits for such a write on most managers. On a worker only its own tasks wait. */
const syncLimitMs = { manager: 100, worker: 1_000 };

export function reportOf(facts: ClusterFacts): DoctorReport {
  const { nodes, members, manager } = facts;
  if (!members.some(({ leader }) => leader)) {
    const problem = `${manager} knows no leader, so nothing can be changed: ${Math.floor(members.length / 2) + 1} of the ${members.length} managers have to run and reach each other. Start the others. If they are lost for good, "tscluster recover" shows the way on`;
    const others = members.map(({ nodeId }) => nameIn(nodes, nodeId)).filter((name) => name !== manager);
    const remedy = others.flatMap((name) => on(name, 'systemctl start tscluster'));
    return {
      findings: [
        { check: 'quorum', problem, remedy: [...remedy, ...on(manager, 'tscluster recover')] },
        ...certificateFindings(facts),
      ],
      checked: ['quorum', 'certificates'],
      unchecked: ['everything on the nodes: only a leader can ask them'],
    };
  }
  const packets = packetFindings(nodes, manager);
  const findings = [
    ...quorumFindings(facts),
    ...nodes.flatMap((one) => silenceFindings(one, manager)),
    ...certificateFindings(facts),
    ...clockFindings(nodes),
    ...nodes.flatMap((one) => [...diskFindings(one, facts), ...reportedFindings(one, packets, manager)]),
    ...packets,
    ...(facts.routeFaults ?? []).map(
      (problem): Finding => ({ check: 'routes', problem, remedy: on(manager, 'tscluster route ls') }),
    ),
  ];
  const { checked, unchecked } = coverageOf(nodes);
  return {
    findings,
    checked: facts.routeFaults === undefined ? checked : [...checked, 'the certificates of routes'],
    unchecked,
  };
}

function nameIn(nodes: readonly Examined[], nodeId: string): string {
  return nodes.find(({ node }) => node.id === nodeId)?.name ?? nodeId;
}

function isSilent({ node, failure }: Examined): boolean {
  return node.status.state === 'down' || failure !== undefined;
}

function isCutOff(one: Examined, members: ClusterFacts['members']): boolean {
  return (
    !isSilent(one) &&
    members.some(({ nodeId, reachability }) => nodeId === one.node.id && reachability === 'unreachable')
  );
}

/** The managers that should give up their role, and the workers that could take it. */
function candidatesOf({ nodes, members }: ClusterFacts) {
  const isSlow = ({ syncMs = 0 }: Examined) => syncMs > syncLimitMs.manager;
  const isFit = (one: Examined) =>
    !isSilent(one) && !isSlow(one) && one.diskError === undefined && !isShortOfSpace(one);
  const unfit = nodes.filter((one) => isCutOff(one, members) || (one.node.role === 'manager' && isSlow(one)));
  return { unfit, spares: nodes.filter((one) => one.node.role === 'worker' && isFit(one) && !unfit.includes(one)) };
}

const replaceIt = 'add another manager, and demote this one once "tscluster node ls" shows that one as Reachable';

/** A successor comes first: the only manager cannot be demoted, and three must not become two. */
function replacement(one: Examined, facts: ClusterFacts): Finding['remedy'] {
  const { unfit, spares } = candidatesOf(facts);
  const spare = spares[unfit.indexOf(one)];
  const leader = facts.members.find((member) => member.leader);
  const successor =
    spare === undefined
      ? on('NEW_HOST', `tscluster join --token MANAGER_TOKEN ${leader?.addr}`)
      : on(facts.manager, `tscluster node promote ${spare.node.id}`);
  return [...successor, ...on(facts.manager, `tscluster node demote ${one.node.id}`)];
}

function quorumFindings(facts: ClusterFacts): readonly Finding[] {
  const { members, nodes, manager } = facts;
  const cutOff = nodes
    .filter((one) => isCutOff(one, members))
    .map((one): Finding => {
      const addr = members.find(({ nodeId }) => nodeId === one.node.id)?.addr;
      const problem = `manager ${one.name} runs, but the other managers do not reach it at ${addr}: open that TCP port, or ${replaceIt}`;
      return { check: 'quorum', node: one.name, problem, remedy: replacement(one, facts) };
    });
  const { unfit, spares } = candidatesOf(facts);
  if (members.length !== 2 || unfit.length > 0) return cutOff;
  const [third] = spares;
  const follower = members.find(({ leader }) => !leader);
  const command = third === undefined ? `demote ${follower?.nodeId}` : `promote ${third.node.id}`;
  const problem = 'with two managers, nothing can be changed once either of them is lost';
  return [{ check: 'quorum', problem, remedy: on(manager, `tscluster node ${command}`) }];
}

function silenceFindings({ node, name, failure, networkError }: Examined, manager: string): readonly Finding[] {
  const finding = (problem: string, remedy: Finding['remedy']) => [
    { check: 'nodes' as const, node: name, problem, remedy },
  ];
  if (node.readmission?.askedAt !== undefined)
    return finding(`the certificate of ${name} has expired`, on(manager, `tscluster node readmit ${node.id}`));
  if (node.status.state === 'down') {
    const removal = `${node.role === 'manager' ? 'demote it and ' : ''}remove it with "tscluster node rm ${node.id}"`;
    const hasData = node.volumes?.some(({ mark }) => mark === undefined) === true;
    const loss = hasData ? '. That gives up its volumes, which "tscluster volume ls" lists' : '';
    return finding(`${name} is down. If it is gone for good, ${removal}${loss}`, on(name, 'systemctl start tscluster'));
  }
  if (failure?.isTooOld)
    return finding(
      `${name} runs a version that cannot be checked`,
      on(name, 'apt-get install ./tscluster_VERSION_ARCH.deb'),
    );
  if (failure !== undefined)
    return finding(
      `${name} could not be checked: ${failure.message}. It has to reach the TCP port of ${manager}`,
      on(name, restart),
    );
  return networkError === undefined
    ? []
    : finding(`${name} could not send test packets: ${networkError}`, on(name, restart));
}

/** The warning of a node that is down says nothing new. */
function certificateFindings({ certificateWarnings, nodes, manager }: ClusterFacts): readonly Finding[] {
  return certificateWarnings.flatMap((problem): readonly Finding[] => {
    const owner = nodes.find(({ node }) => problem.includes(`readmit ${node.id}`));
    if (owner === undefined) return [{ check: 'certificates', problem, remedy: on(manager, 'tscluster ca --rotate') }];
    if (owner.node.status.state === 'down') return [];
    return [{ check: 'certificates', node: owner.name, problem, remedy: on(owner.name, restart) }];
  });
}

function clocksOf(nodes: readonly Examined[]) {
  return nodes.flatMap(({ name, clock }) => (clock === undefined ? [] : [{ name, ...clock }]));
}

/** The clock to go by, because that of the manager that asks may be the wrong one. */
export function middleClock(nodes: readonly Examined[]) {
  const sorted = clocksOf(nodes).toSorted((a, b) => a.aheadMs - b.aheadMs);
  return sorted
    .slice(Math.floor((sorted.length - 1) / 2), Math.floor(sorted.length / 2) + 1)
    .toSorted((a, b) => Math.abs(a.aheadMs) - Math.abs(b.aheadMs))[0];
}

function clockFindings(nodes: readonly Examined[]): readonly Finding[] {
  const middle = middleClock(nodes);
  if (middle === undefined) return [];
  return clocksOf(nodes).flatMap(({ name, aheadMs, errorMs }): readonly Finding[] => {
    const skewMs = aheadMs - middle.aheadMs;
    if (Math.abs(skewMs) - errorMs - middle.errorMs <= skewLimitMs) return [];
    const problem = `the clock of ${name} is ${Math.round(Math.abs(skewMs) / 1000)} s ${skewMs > 0 ? 'ahead of' : 'behind'} that of ${middle.name}`;
    const remedy = [name, middle.name].flatMap((host) => on(host, 'timedatectl set-ntp true'));
    return [{ check: 'clock', node: name, problem, remedy }];
  });
}

const prune = 'tscluster image prune --force';
const isDiskWarning = (message: string) => message.startsWith('the disk of ');
const isShortOfSpace = ({ node }: Examined) => node.networkProblems?.some(({ message }) => isDiskWarning(message));
/** No command mends a disk that fails. This one shows why it does. */
const kernelLog = 'dmesg --level=err,crit,warn';

function diskFindings(one: Examined, facts: ClusterFacts): readonly Finding[] {
  const { node, name, syncMs = 0, diskError } = one;
  if (diskError !== undefined) {
    const isFull = /^(ENOSPC|EDQUOT)/.test(diskError);
    if (isFull && isShortOfSpace(one)) return [];
    const problem = `${name} cannot write to its data directory: ${diskError}. ${isFull ? 'Free some space' : 'Repair or replace the disk, and keep all its files'}`;
    return [{ check: 'disk', node: name, problem, remedy: isFull ? on(facts.manager, prune) : on(name, kernelLog) }];
  }
  if (syncMs <= syncLimitMs[node.role]) return [];
  const [slowed, otherwise, remedy] =
    node.role === 'manager'
      ? ['every change', replaceIt, replacement(one, facts)]
      : ['its tasks', 'move them away', on(facts.manager, `tscluster node update --availability drain ${node.id}`)];
  const problem = `the disk of ${name} takes ${Math.round(syncMs)} ms to sync a write, which slows ${slowed}: give it a faster one, or ${otherwise}`;
  return [{ check: 'sync', node: name, problem, remedy }];
}

/** What the node has reported by itself. Its messages say what to do. */
function reportedFindings({ node, name }: Examined, packets: readonly Finding[], manager: string): readonly Finding[] {
  if (node.status.state === 'down') return [];
  const advised = packets.flatMap(({ remedy }) => remedy.flatMap((step) => (step.on === name ? step.run : [])));
  return (node.networkProblems ?? []).flatMap(({ message }): readonly Finding[] => {
    const told = { node: name, problem: `${name} reports: ${message}` };
    if (isManagerProblem(message))
      return [{ check: 'disk', node: name, problem: message, remedy: on(name, kernelLog) }];
    if (isDiskWarning(message)) return [{ check: 'disk', ...told, remedy: on(manager, prune) }];
    const commands = commandsIn(message);
    if (commands.length === 0) return [{ check: 'nodes', ...told, remedy: on(name, restart) }];
    if (commands.every((command) => advised.includes(command))) return [];
    const problem = told.problem.replace(/\. Run.*/, '');
    return [{ check: 'firewall', node: name, problem, remedy: on(name, ...commands) }];
  });
}

function coverageOf(nodes: readonly Examined[]): Pick<DoctorReport, 'checked' | 'unchecked'> {
  const probed = nodes.filter(isProbed);
  const answering = nodes.filter((one) => !isSilent(one));
  const unreal = answering.filter((one) => (one.network ?? one.networkError) === undefined);
  const vague = answering.filter(({ clock }) => (clock?.errorMs ?? 0) > skewLimitMs);
  const [pairs, encrypted] = [pairsOf(probed, 'overlay').length / 2, pairsOf(probed, 'encrypted').length / 2];
  const ports = new Set(probed.flatMap(({ probed: result }) => result.ports.map(({ port }) => port))).size;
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
      ...when(pairs > 0 && encrypted === 0, 'encrypted networks: no two nodes have a task on one'),
    ],
  };
}
