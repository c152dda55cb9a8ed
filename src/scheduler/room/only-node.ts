/** Whether a task has only one possible node. Pure. */
import type { Node, Task } from '../../model/objects.ts';
import { constraintsMatch } from '../../model/values/constraint.ts';
import type { ClusterView } from '../../model/view.ts';
import { hasNamedVolume } from '../../tasks/mounts.ts';
import { getConsumer } from '../../volumes/consumers.ts';
import { findHomes } from '../../volumes/home.ts';
import { filtersFor, firstRefusal } from '../filters.ts';
import { groupKey, NodeInfo } from '../node-info.ts';

/** What binds a task to a node. */
export interface Bond {
  readonly nodeId: string;
  readonly reason: 'global' | 'volume' | 'spec';
}

/** The bonds that follow from specs, by `groupKey`. They hold until a node changes. */
export type SpecBonds = Map<string, Bond | undefined>;

/** Finds the task's only possible node. `known` saves the search of the nodes for equal tasks. */
export function findBond(view: ClusterView, task: Task, known: SpecBonds = new Map()): Bond | undefined {
  if (task.pinned === true) return { nodeId: task.nodeId, reason: 'global' };
  const consumer = hasNamedVolume(task.spec) ? getConsumer(view, task) : undefined;
  const home = consumer && findHomes(view, consumer)[0];
  if (home !== undefined) return { nodeId: home.node.id, reason: 'volume' };
  const key = groupKey(task);
  if (!known.has(key)) known.set(key, findBondOfSpec(view, task));
  return known.get(key);
}

/**
 * Finds the only node that suits the task's spec. Nodes that are down or drained count, or the
 * first node to return would be the only node of every task. For the same reason, a cluster of one
 * node does not bind a task without constraints.
 */
function findBondOfSpec(view: ClusterView, task: Task): Bond | undefined {
  if (view.count('node') === 1 && !task.spec.Placement?.Constraints?.length) return undefined;
  const [only, second] = listSuitableNodes(view, task);
  return only === undefined || second !== undefined ? undefined : { nodeId: only.id, reason: 'spec' };
}

/** Yields the nodes that would take the task if they were available and empty. */
function* listSuitableNodes(view: ClusterView, task: Task): Iterable<Node> {
  const filters = filtersFor(task).filter(({ name }) => name !== 'ready' && name !== 'neighbours');
  for (const node of view.list('node')) {
    if (!constraintsMatch(task.spec.Placement?.Constraints, node)) continue;
    if (firstRefusal(filters, new NodeInfo(node)) === undefined) yield node;
  }
}
