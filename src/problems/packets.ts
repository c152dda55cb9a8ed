/**
 * Finds the causes of lost packets. The checks go from the lowest layer up, and judge a path only
 * where the layers below it work. Pure.
 */

import { formatNodeCommand } from '../model/cluster/node-command.ts';
import type { Finding, NetworkFacts, Path, ProbeResult, Traffic } from '../model/messages/doctor.ts';
import { tunnelBytes, tunnelPort } from '../model/networks/data-path.ts';
import { encryptedPort } from '../model/networks/network.ts';
import { admitCommands, type Examined, namesOf, on, restart } from './facts.ts';

type Probed = Examined & { readonly network: NetworkFacts; readonly probed: ProbeResult };
type Pair = readonly [from: Probed, to: Probed];

export function isProbed(one: Examined): one is Probed {
  return one.network !== undefined && one.probed !== undefined && one.failure === undefined;
}

/** Lists the pairs of nodes that have both tried the path. Each pair appears in both orders. */
export function pairsOf(nodes: readonly Probed[], path: Path): readonly Pair[] {
  const byId = new Map(nodes.map((one) => [one.node.id, one]));
  return nodes.flatMap((from) =>
    from.probed.echoes.flatMap((echo): readonly Pair[] => {
      const to = echo.path === path ? byId.get(echo.nodeId) : undefined;
      return to === undefined || to === from || bytesOf(path, [to, from]) === undefined ? [] : [[from, to]];
    }),
  );
}

export function packetFindings(all: readonly Examined[], manager: string): readonly Finding[] {
  const nodes = all.filter(isProbed);
  const pairs = pairsOf(nodes, 'overlay');
  const isOpen = ([from, to]: Pair) => !isLost('overlay', [from, to]) && !isLost('overlay', [to, from]);
  const isNarrow = (pair: Pair) => (bytesOf('overlay', pair) ?? 0) < pair[0].network.mtu;
  const isSound = ([from, to]: Pair) => !isNarrow([from, to]) && !isNarrow([to, from]);
  const forwards = (one: Probed) => bytesOf('ingress', [one, one]) !== 0;
  const findings = [
    ...nodes.flatMap((one) => [
      ...forwardingFindings(one, forwards(one)),
      ...nameFindings(one),
      ...recordFindings(one, nodes),
    ]),
    ...overlayFindings(pairs),
    ...sizeFindings(pairs.filter(isOpen).filter(isNarrow), nodes),
    ...encryptedFindings(pairsOf(nodes, 'encrypted').filter(isSound)),
    ...ingressFindings(pairsOf(nodes, 'ingress').filter((pair) => isOpen(pair) && pair.every(forwards))),
  ];
  // A published port may lead to any node, so ports are judged only if all nodes were probed and
  // nothing else explains a loss.
  const isExplained = nodes.length < all.length || findings.some(({ check }) => check !== 'names');
  return isExplained ? findings : [...findings, ...nodes.flatMap((one) => portFindings(one, manager))];
}

/**
 * Returns the largest packet that came back on this path, or undefined if the path was not tried.
 */
function bytesOf(path: Path, [from, to]: Pair): number | undefined {
  return from.probed.echoes.find((echo) => echo.path === path && echo.nodeId === to.node.id)?.bytes;
}

function hasArrived(path: Path, [from, to]: Pair): boolean {
  return to.probed.heard.some((one) => one.path === path && one.nodeId === from.node.id);
}

/** Whether packets are lost in this direction, be they questions or answers. */
function isLost(path: Path, [from, to]: Pair): boolean {
  const isQuestionLost = bytesOf(path, [from, to]) === 0 && !hasArrived(path, [from, to]);
  return isQuestionLost || (bytesOf(path, [to, from]) === 0 && hasArrived(path, [to, from]));
}

/** Groups the pairs by their first node. */
function byFirst(pairs: readonly Pair[]): readonly (readonly [Probed, readonly Probed[]])[] {
  const groups = new Map<Probed, Set<Probed>>();
  for (const [first, second] of pairs) groups.getOrInsertComputed(first, () => new Set()).add(second);
  return [...groups].map(([first, others]) => [first, [...others]]);
}

/**
 * Returns the remedy for blocked traffic. A host without a firewall has lost something that we set
 * up, so its daemon is restarted.
 */
function admit(one: Probed, traffic: Traffic): Finding['remedy'] {
  const commands = admitCommands(one, traffic);
  return on(one.name, ...(commands.length > 0 ? commands : [restart]));
}

function forwardingFindings(one: Probed, forwards: boolean): readonly Finding[] {
  if (forwards) return [];
  const problem = `${one.name} does not forward the packets of containers, so they reach nothing outside and published ports fail`;
  return [{ check: 'firewall', node: one.name, problem, remedy: admit(one, 'forwarding') }];
}

function nameFindings(one: Probed): readonly Finding[] {
  const { name: node, probed } = one;
  if (probed.names === 'answered') return [];
  if (probed.names === 'unknown')
    return [
      {
        check: 'names',
        node,
        problem: `the resolver of ${node} does not know the name of a container there`,
        remedy: on(node, restart),
      },
    ];
  const problem = `containers on ${node} cannot resolve names: their queries to port 10053 of the host get no answer`;
  return [{ check: 'names', node, problem, remedy: admit(one, 'names') }];
}

function recordFindings({ node, name, network }: Probed, nodes: readonly Probed[]): readonly Finding[] {
  const missing = nodes.filter(
    (other) => other.network.peerIds.includes(node.id) && !network.peerIds.includes(other.node.id),
  );
  if (missing.length === 0) return [];
  return [
    {
      check: 'overlay',
      node: name,
      problem: `${name} has not set up its routes to ${namesOf(missing)}`,
      remedy: on(name, restart),
    },
  ];
}

/**
 * Offers the command that changes a node's data path address. The node stays a member, and its
 * containers keep running.
 */
function offerRejoin({ name }: Examined): Finding['remedy'] {
  return on(name, `${formatNodeCommand('join', name)} --data-path-addr ADDRESS --token TOKEN MANAGER`);
}

/**
 * Finds the causes of lost overlay packets. The receiver's firewall is the usual cause. But a node
 * behind NAT, or one that is cut off while others reach each other, is also blamed for the lost
 * packets that it sends.
 */
function overlayFindings(pairs: readonly Pair[]): readonly Finding[] {
  const lost = pairs.filter((pair) => isLost('overlay', pair));
  const nodes = byFirst(pairs).map(([one]) => one);
  const isPlain = (one: Probed) => one.network.device !== undefined && admitCommands(one, 'overlay').length === 0;
  if (nodes[0] !== undefined && lost.length === pairs.length && nodes.every(isPlain)) {
    const addresses = nodes.map(({ network }) => network.underlay).join(', ');
    const problem = `no overlay packet passes between any nodes: open udp/${portOf(nodes[0].network)} in the firewall of their network or cloud, or give them data path addresses that reach each other (now ${addresses})`;
    return [{ check: 'overlay', problem, remedy: nodes.flatMap(offerRejoin) }];
  }
  const isCutOff = (one: Probed) =>
    lost.length < pairs.length && pairs.every((pair) => !pair.includes(one) || lost.includes(pair));
  const suspects = new Set(
    lost.map(([from]) => from).filter((one) => one.network.device === undefined || isCutOff(one)),
  );
  return byFirst(lost.map(([from, to]) => (suspects.has(from) ? [from, to] : [to, from]))).map(([one, others]) => {
    const { name, network } = one;
    const [{ underlay, device }, port] = [network, portOf(network)];
    const what = `overlay packets ${suspects.has(one) ? `between ${name} and ${namesOf(others)}` : `from ${namesOf(others)} to ${name}`} are lost`;
    const problem =
      device === undefined
        ? `${what}: its data path address ${underlay} is not on that host. Forward udp/${port} from there, or join again with an address that the others reach`
        : `${what}: udp/${port} is closed on that host or on the way, or its data path address ${underlay} cannot be reached`;
    const remedy =
      device === undefined || admitCommands(one, 'overlay').length === 0 ? offerRejoin(one) : admit(one, 'overlay');
    return { check: 'overlay', node: name, problem, remedy };
  });
}

/** The port that the hosts' packets go to. */
function portOf({ hasTunnel, dataPathPort }: NetworkFacts): number {
  return hasTunnel === true ? tunnelPort : dataPathPort;
}

function headerBytes({ hasTunnel, underlay }: NetworkFacts): number {
  return (underlay.includes(':') ? 70 : 50) + (hasTunnel === true ? tunnelBytes(underlay) : 0);
}

/**
 * Reports lost full-sized packets as one finding, because the nodes of a network need the same MTU.
 */
function sizeFindings(narrow: readonly Pair[], nodes: readonly Probed[]): readonly Finding[] {
  const [worst] = narrow.toSorted((a, b) => (bytesOf('overlay', a) ?? 0) - (bytesOf('overlay', b) ?? 0));
  if (worst === undefined) return [];
  const bytes = bytesOf('overlay', worst) ?? 0;
  const ways = byFirst(narrow).map(([from, others]) => `from ${from.name} to ${namesOf(others)}`);
  const problem = `full-sized overlay packets are lost ${ways.join('; ')}, so large transfers hang: ${bytes} of ${worst[0].network.mtu} bytes pass. Raise the MTU of the path, or lower that of the hosts, also in their network settings`;
  const remedy = nodes
    .filter(({ network }) => network.mtu > bytes)
    .flatMap(({ name, network }) =>
      on(
        name,
        `ip link set dev ${network.device ?? 'DEVICE'} mtu ${Math.max(bytes, 526) + headerBytes(network)}`,
        restart,
      ),
    );
  return [{ check: 'overlay', problem, remedy }];
}

function encryptedFindings(pairs: readonly Pair[]): readonly Finding[] {
  const lost = pairs.filter((pair) => isLost('encrypted', pair));
  return byFirst(lost.map(([from, to]) => [to, from])).map(([one, others]) => {
    const problem = `packets of encrypted networks from ${namesOf(others)} to ${one.name} are lost: ESP (IP protocol 50) has to pass on the way, and ESP and udp/${encryptedPort(one.network)} on that host`;
    return { check: 'encrypted', node: one.name, problem, remedy: admit(one, 'encrypted') };
  });
}

/**
 * Reports lost packets of the ingress network. The overlay works and both hosts forward, so the
 * sender lacks a route, a rule or an entry.
 */
function ingressFindings(pairs: readonly Pair[]): readonly Finding[] {
  return byFirst(pairs.filter((pair) => isLost('ingress', pair))).map(([one, others]) => {
    const isWayBack = others.every((other) => hasArrived('ingress', [one, other]));
    const problem = isWayBack
      ? `published ports fail through ${namesOf(others)} to tasks on ${one.name}: the answers do not find their way back`
      : `published ports fail between ${one.name} and ${namesOf(others)}: ${one.name} lacks a route or forwarding entry, or a firewall drops what passes ing0`;
    const firewalls = isWayBack
      ? []
      : [one, ...others].flatMap((end) => on(end.name, ...admitCommands(end, 'forwarding')));
    return { check: 'ports', node: one.name, problem, remedy: [...on(one.name, restart), ...firewalls] };
  });
}

function portFindings({ name, probed }: Probed, manager: string): readonly Finding[] {
  const silent = probed.ports.filter(({ isAnswered }) => !isAnswered).map(({ port }) => port);
  if (silent.length === 0) return [];
  const problem = `connections through ${name} to published port ${silent.join(', ')} are neither accepted nor refused, though the nodes reach each other: a rule drops them, or a task hangs`;
  return [
    {
      check: 'ports',
      node: name,
      problem,
      remedy: [...on(name, restart), ...on(manager, 'tscluster service update --force SERVICE')],
    },
  ];
}
