/** How a user removes a node that is down. Pure. */

import type { Node } from '../model/objects.ts';
import type { Way } from '../model/problem.ts';
import { type Advice, makeWay } from '../model/problem-text.ts';
import type { ClusterView } from '../model/view.ts';
import { hostnameOf, nodeReference } from './name.ts';

/** Whether `node rm` refuses the node until it is demoted. */
export function needsDemotion({ manager, role }: Node): boolean {
  return manager !== undefined || role === 'manager';
}

export function describeRemoval(view: ClusterView, node: Node): string {
  const reference = nodeReference(view, node);
  const first = needsDemotion(node) ? `demote it with "tscluster node demote ${reference}", and ` : '';
  return `${first}remove it with "tscluster node rm ${reference}"`;
}

/** Returns the same commands as a way on. `effect` continues "remove it". */
export function offerRemoval(view: ClusterView, node: Node, effect = ''): Way {
  const verbs = needsDemotion(node) ? ['demote', 'rm'] : ['rm'];
  const commands = verbs.map((verb) => `tscluster node ${verb} ${nodeReference(view, node)}`);
  return makeWay(`if ${hostnameOf(node)} is gone for good, remove it${effect}`, ...commands);
}

/** Says what to do about the first of these nodes that is down. The others may yet answer. */
export function adviseOnSilentNodes(view: ClusterView, nodes: readonly Node[]): readonly Advice[] {
  const node = nodes.find(({ status }) => status.state === 'down');
  if (node === undefined) return [];
  const start = `start node ${hostnameOf(node)}`;
  const text = `${start}, or if it is gone for good, ${describeRemoval(view, node)}`;
  return [{ text, ways: [makeWay(start), offerRemoval(view, node)] }];
}
