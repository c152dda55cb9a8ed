/** Warnings about expiring certificates, unreachable addresses and problems of whole nodes. */
import type { NodeInfo } from '../../model/control.ts';
import { scopeOf } from '../../model/ip.ts';
import type { Node } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { validityOf } from '../../pki/renewal.ts';
import { hostnameOf } from '../../tasks/name.ts';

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

/** Problems that concern no single service or network, such as a disk that is nearly full. */
export function problemWarnings(view: ClusterView): readonly string[] {
  return [...view.list('node')].flatMap((node) =>
    (node.networkProblems ?? [])
      .filter(({ serviceId, networkId }) => serviceId === undefined && networkId === undefined)
      .map(({ message }) => `node ${hostnameOf(node)}: ${message}`),
  );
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

/** A node behind NAT joins and looks healthy, because it dials the managers. Overlays then fail. */
export function natWarnings({ nodeAddr, managers }: Pick<NodeInfo, 'nodeAddr' | 'managers'>): readonly string[] {
  const hasPublicManager = managers.some(({ addr }) => scopeOf(addr.replace(/:\d+$/, '')) === 'public');
  if (!hasPublicManager || scopeOf(nodeAddr) !== 'private') return [];
  return [
    `this node advertises the private address ${nodeAddr}, and a manager has a public one: overlay networks and published ports need UDP between the advertised addresses in both directions; behind NAT, connect the nodes with a VPN`,
  ];
}
