/**
 * Every change of a `BindHome` (`model/volumes/bind.ts`). Each function belongs in one transaction.
 */

import { sameSpec } from '../../model/equal.ts';
import type { Node, Task } from '../../model/objects.ts';
import { type BindHome, bindHomesMax, bindsMax } from '../../model/volumes/bind.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { hasContainer, isLiveOn, isWanted } from '../../tasks/task.ts';
import { expandSource, findStoredHome, listDataBinds } from '../../volumes/binds.ts';
import type { Transaction } from '../store/port.ts';

/** Records what a task's new status says about its binds. */
export function noteBinds(tx: Transaction, task: Task): void {
  const sources = listDataBinds(tx, task, tx.get('service', task.serviceId)?.spec);
  const node = sources.length === 0 ? undefined : tx.get('node', task.nodeId);
  if (node === undefined) return;
  const stored = findStoredHome(tx, task.serviceName);
  const { lacksFiles, filledBinds } = task.status;
  if (lacksFiles === true) return stored && noteRejection(tx, stored, node);
  if (filledBinds === undefined && task.runningSince === undefined) return;
  if (stored !== undefined && stored.nodeId !== node.id && !mayMoveHome(tx, task)) return;
  const before = stored?.filled ?? [];
  const hasFiles = (source: string) =>
    filledBinds?.includes(expandSource(source, task, node) ?? '') ?? before.includes(source);
  // The sources of other specs stay, for a rollback.
  const filled = [...before.filter((source) => !sources.includes(source)), ...sources.filter(hasFiles)].slice(
    -bindsMax,
  );
  // What a leaving task reports is no reason to try those nodes again.
  const rejections = task.leave === undefined ? undefined : stored?.rejections;
  putHome(tx, { ...locate(task, node), filled, ...(rejections && { rejections }) });
}

/**
 * Whether the files on the task's node count from now on. Those of a task that was replaced while
 * its node was away do not.
 */
function mayMoveHome(tx: Transaction, task: Task): boolean {
  const isSuccessor = (other: Task) =>
    other.meta.createdAt > task.meta.createdAt && hasContainer(other) && isLiveOn(other, tx.get('node', other.nodeId));
  return isWanted(task) && task.leave === undefined && ![...tx.tasksOfService(task.serviceId)].some(isSuccessor);
}

function noteRejection(tx: Transaction, home: BindHome, node: Node): void {
  const others = (home.rejections ?? []).filter(({ nodeId }) => nodeId !== node.id && tx.get('node', nodeId));
  putHome(tx, { ...home, rejections: [...others, { nodeId: node.id, at: tx.now }] });
}

/** Lets the task's slot go on at this node, whatever its folders hold there. */
export function giveUpBinds(tx: Transaction, task: Task, node: Node): void {
  if (findStoredHome(tx, task.serviceName) !== undefined) putHome(tx, { ...locate(task, node), filled: [] });
}

function locate({ serviceName, serviceId }: Task, node: Node): Omit<BindHome, 'filled'> {
  return { service: serviceName, serviceId, nodeId: node.id, hostname: hostnameOf(node) };
}

function putHome(tx: Transaction, home: BindHome): void {
  const cluster = tx.cluster();
  if (cluster === undefined || cluster.bindHomes?.some((one) => one.service === home.service && sameSpec(one, home)))
    return;
  const others = (cluster.bindHomes ?? []).filter(({ service }) => service !== home.service);
  const surplus =
    others.length < bindHomesMax ? undefined : (others.find(({ service }) => !tx.serviceByName(service)) ?? others[0]);
  tx.update('cluster', { ...cluster, bindHomes: [...others.filter((one) => one !== surplus), home] });
}
