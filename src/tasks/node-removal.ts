/** How a user brings back a host that is down or no member any more, or removes its node. Pure. */

import { formatNodeCommand } from '../model/cluster/node-command.ts';
import type { Node } from '../model/objects.ts';
import type { Way } from '../model/problem.ts';
import { type Advice, makeLossyWay } from '../model/problem-text.ts';
import type { ClusterView } from '../model/view.ts';
import { hostnameOf, nodeReference } from './name.ts';

export const startDaemon = 'systemctl start tscluster';

/** Offers to start the node's daemon. `text` says why. */
export function offerStart(node: Node, text: string): Way {
  return { text, steps: [{ on: hostnameOf(node), run: startDaemon }] };
}

/** Whether `node rm` refuses the node until it is demoted. */
export function needsDemotion({ manager, role }: Node): boolean {
  return manager !== undefined || role === 'manager';
}

export function describeRemoval(view: ClusterView, node: Node): string {
  const reference = nodeReference(view, node);
  const first = needsDemotion(node) ? `demote it with "tscluster node demote ${reference}", and ` : '';
  return `${first}remove it with "tscluster node rm ${reference}"`;
}

/**
 * Offers the commands that remove the node, after a demotion if that is needed. `effect` continues
 * the words "remove it".
 */
export function offerRemoval(view: ClusterView, node: Node, effect = ''): Way {
  const verbs = needsDemotion(node) ? ['demote', 'rm'] : ['rm'];
  const commands = verbs.map((verb) => `tscluster node ${verb} ${nodeReference(view, node)}`);
  return makeLossyWay(`if ${hostnameOf(node)} is gone for good, remove it${effect}`, ...commands);
}

/** Says what to do about the first of these nodes that is down. The others may yet answer. */
export function adviseOnSilentNodes(view: ClusterView, nodes: readonly Node[]): readonly Advice[] {
  const node = nodes.find(({ status }) => status.state === 'down');
  if (node === undefined) return [];
  if (node.description?.hasLeft) return [adviseOnLeftNode(view, node)];
  const start = `start node ${hostnameOf(node)}`;
  const text = `${start}, or if it is gone for good, ${describeRemoval(view, node)}`;
  return [{ text, ways: [offerStart(node, start), offerRemoval(view, node)] }];
}

/**
 * Says how to end a wait for a node whose host has left. Neither a start nor a new join ends such a
 * wait, because the host comes back as another node. `effect` is as in {@link offerRemoval}.
 */
export function adviseOnLeftNode(view: ClusterView, node: Node, effect = ''): Advice {
  const cause = `node ${hostnameOf(node)} has left the cluster, so`;
  const way = { ...offerRemoval(view, node), text: `${cause} remove it${effect}` };
  return { text: `${cause} ${describeRemoval(view, node)}${effect}`, ways: [way] };
}

/**
 * Says how a node that is down comes back with its data: by a start or, if it has left, as a new
 * node.
 */
export function adviseOnReturn(view: ClusterView, node: Node): readonly Advice[] {
  const hostname = hostnameOf(node);
  if (node.description?.hasLeft) return hasLivingNode(view, hostname) ? [] : [offerJoining(hostname, [])];
  const text = `to keep all data, start node ${hostname}`;
  return [{ text, ways: [offerStart(node, text)] }];
}

/**
 * Says how the host of a removed node joins again, unless a host of that name is a member by now.
 */
export function adviseAfterRemoval(view: ClusterView, hostname: string): readonly Advice[] {
  // On such a host, `leave` would end a good membership.
  return hasLivingNode(view, hostname) ? [] : [offerRejoining(hostname, hostname)];
}

function hasLivingNode(view: ClusterView, hostname: string): boolean {
  return [...view.list('node')].some((node) => node.status.state !== 'down' && hostnameOf(node) === hostname);
}

/**
 * Offers to join the host of a removed node again. Its daemon first has to give up the old
 * identity. `reference` must mean no other node: a manager of the same hostname would leave too.
 */
export function offerRejoining(hostname: string, reference: string): Advice {
  return offerJoining(hostname, [formatNodeCommand('leave --force', reference)]);
}

/**
 * Offers to join a host, on which the commands `before` come first. The advice holds no token,
 * because chats and read-only users get it too.
 */
function offerJoining(hostname: string, before: readonly string[]): Advice {
  const showToken = 'tscluster join-token worker';
  const purpose = `if host ${hostname} still exists, join it again to keep all data`;
  const commands = [...before.map((run) => `"${run}"`), `the command that "${showToken}" prints`];
  const onHost = [...before, 'tscluster join --token TOKEN ADDRESS'].map((run) => ({ on: hostname, run }));
  return {
    text: `${purpose}: on that host, run ${commands.join(' and then ')}`,
    ways: [{ text: `${purpose} (the first command prints the last)`, steps: [{ run: showToken }, ...onHost] }],
  };
}
