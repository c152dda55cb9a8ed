/** Warnings about expiring certificates, unreachable addresses and problems of whole nodes. */
import { kindsReadBy } from '../../model/kinds.ts';
import type { NodeInfo } from '../../model/messages/control.ts';
import type { NetworkProblem, Node } from '../../model/objects.ts';
import { routesOf } from '../../model/routing.ts';
import { scopeOf } from '../../model/values/ip.ts';
import type { ClusterView } from '../../model/view.ts';
import { validityOf } from '../../pki/renewal.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { isOnNode } from '../../tasks/task.ts';

/**
 * Nodes renew before only this fraction of the lifetime remains, unless they are off or cannot
 * reach a manager.
 */
const overduePart = 1 / 5;
/** Warn earlier for the root, because a user has to rotate it. */
const rootPart = 1 / 3;
const rootMsMax = 365 * 24 * 3600_000;

export function certificateWarnings(view: ClusterView, now: number): readonly string[] {
  const rootPem = view.cluster()?.rootCa.certPem;
  const nodes = [...view.list('node')].flatMap((node) => nodeWarning(node, now));
  return rootPem === undefined ? nodes : [...rootWarning(validityOf(rootPem), now), ...nodes];
}

/**
 * Problems that concern no single service or network, such as a firewall or a disk that is nearly
 * full. A node knows its own before the store has them, and also as a worker.
 */
export function problemWarnings(
  info: Pick<NodeInfo, 'nodeId' | 'hostname' | 'networks'>,
  view: ClusterView | undefined,
): readonly string[] {
  const stored = [...(view?.list('node') ?? [])].filter(({ id }) => id !== info.nodeId || info.networks === undefined);
  return [
    ...generalProblems(info.hostname, info.networks?.problems),
    ...stored.flatMap((node) => generalProblems(hostnameOf(node), node.networkProblems)),
    ...brakeWarnings(stored),
    ...(view === undefined ? [] : stored.flatMap((node) => unroutedWarnings(node, view))),
  ];
}

/** A version that knows no certificates knows no routes either, and admits no proxy. */
function unroutedWarnings(node: Node, view: ClusterView): readonly string[] {
  if (kindsReadBy(node).includes('certificate')) return [];
  const specs = [...view.tasksOfNode(node.id)]
    .filter(isOnNode)
    .map((task) => view.get('service', task.serviceId)?.spec);
  if (!specs.some((spec) => spec !== undefined && routesOf(spec).length > 0)) return [];
  return [`node ${hostnameOf(node)}: routes do not reach its tasks, because its version knows none: upgrade it`];
}

function brakeWarnings(nodes: readonly Node[]): readonly string[] {
  const count = nodes.filter(({ status }) => status.braked === true).length;
  if (count === 0) return [];
  return [
    `many nodes fell silent together, so the tasks of ${count} of them are not replaced yet: check the network of the managers; to replace the tasks of a node now, drain it`,
  ];
}

function generalProblems(hostname: string, problems: readonly NetworkProblem[] = []): readonly string[] {
  return problems
    .filter(({ serviceId, networkId }) => serviceId === undefined && networkId === undefined)
    .map(({ message }) => `node ${hostname}: ${message}`);
}

function rootWarning({ from, until }: { readonly from: number; readonly until: number }, now: number): string[] {
  if (until - now > Math.min(rootMsMax, (until - from) * rootPart)) return [];
  return [
    `the root certificate of the cluster expires on ${day(until)}: replace it before then with "tscluster ca --rotate"`,
  ];
}

function nodeWarning({ id, description }: Node, now: number): string[] {
  if (description?.certificate === undefined) return [];
  const { validFrom, expiresAt } = description.certificate;
  if (expiresAt - now > (expiresAt - validFrom) * overduePart) return [];
  return [
    `the certificate of node ${description.hostname} expires on ${day(expiresAt)} and was not renewed: start the node, and check that it can reach a manager; long after that day it needs "tscluster node readmit ${id}"`,
  ];
}

function day(ms: number): string {
  return new Date(ms).toISOString().slice(0, 10);
}

/** Why the traffic between containers may not arrive, or not take the way that the user chose. */
export function dataPathWarnings({
  dataPathAddr,
  networks,
}: Pick<NodeInfo, 'dataPathAddr' | 'networks'>): readonly string[] {
  if (networks?.state.self === undefined) return [];
  const own = networks.state.self.underlay;
  if (dataPathAddr !== undefined && dataPathAddr !== own)
    return [
      `traffic between containers uses ${own} instead of the data path address ${dataPathAddr}: the leader's version does not know data paths, so upgrade all managers`,
    ];
  // A node behind NAT joins and looks healthy, because it dials the managers. Overlays then fail.
  const far = [...networks.state.peers.values()].find(({ underlay }) => scopeOf(underlay) === 'public');
  if (far === undefined || scopeOf(own) !== 'private') return [];
  return [
    `traffic between containers uses the private address ${own} on this node, and the public address ${far.underlay} on another: overlay networks and published ports need UDP between the two in both directions; behind 1:1 NAT, run the join command here with the public address as --data-path-addr; behind other NAT, connect the nodes with a VPN`,
  ];
}
