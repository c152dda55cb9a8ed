/** Finds the tasks on a copy that was given up while its node could not be told. Pure. */

import { listed } from '../lib/listed.ts';
import { isExclusive } from '../model/lease.ts';
import type { Task } from '../model/objects.ts';
import type { ClusterView } from '../model/view.ts';
import { hostnameOf, parseSlot } from '../tasks/name.ts';
import { findReplacement, getCopy, type VolumeCopy } from './claims.ts';
import { listLastingVolumes } from './ownership.ts';

/** Whether the task mounts a copy that a copy on another node has replaced. */
export function usesReplacedCopy(view: ClusterView, task: Task): boolean {
  const node = view.get('node', task.nodeId);
  if (node === undefined) return false;
  return listLastingVolumes(view, task).some((volume) => findReplacement(view, getCopy(view, node, volume)));
}

/**
 * Warns that tasks may still run on the given-up copies whose node is down, since such a node may
 * only be cut off. A host that has left has removed its containers. The warning goes by the claims,
 * because the store may have forgotten a task that the node has.
 */
export function warnOfCutOffTasks(view: ClusterView, givenUp: readonly VolumeCopy[]): readonly string[] {
  // An exclusive task stops by itself when its lease ends.
  const mayRunOn = (slot: string) => !isExclusive(view.serviceByName(parseSlot(slot).service)?.spec.Labels ?? {});
  const warnings = givenUp.flatMap(({ node, claim }) => {
    const slots = claim?.slots.filter(mayRunOn) ?? [];
    if (node.status.state !== 'down' || node.description?.hasLeft || slots.length === 0) return [];
    return `node ${hostnameOf(node)} is down, so ${listed(slots)} may still run there on the earlier files, or start again after a boot, until that host reaches a manager: keep it off if clients could reach it`;
  });
  return [...new Set(warnings)];
}
