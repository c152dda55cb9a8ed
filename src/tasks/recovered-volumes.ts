/**
 * A recovered store may be older than the nodes' disks, and lack later moves. So what it
 * says of a copy counts only when the node has reported again. Pure.
 */

import { effectiveRestartPolicy } from '../model/defaults.ts';
import type { Node, Task } from '../model/objects.ts';
import { ownLabels } from '../model/service-labels.ts';
import type { ClusterView } from '../model/view.ts';
import { type KnownVolume, knownVolumesMax } from '../model/volume.ts';
import { displayName } from './name.ts';
import { isOnNode, isWanted } from './task.ts';
import { isDefined, ownVolumes } from './volumes.ts';

/** Only the store has this mark: the node has no such files any more. */
const goneMark = { state: 'old', moveId: 'gone' } as const;

export function isGone(copy: KnownVolume | undefined): boolean {
  return copy?.mark?.moveId === goneMark.moveId;
}

/** It has a named volume, and its successor may start on another node that has it. */
export function followsVolume({
  spec,
  pinned,
  serviceLabels,
}: Pick<Task, 'spec' | 'pinned' | 'serviceLabels'>): boolean {
  const hasVolume = spec.ContainerSpec.Mounts?.some(
    (one) => one.Type === 'volume' && (one.Source ?? '') !== '' && !isDefined(one),
  );
  if (hasVolume !== true || pinned === true) return false;
  return ownLabels.sticky.read(serviceLabels) && effectiveRestartPolicy(spec.RestartPolicy).condition !== 'none';
}

/** The volumes that the task has or will make on its node, and that a move can take away. */
export function movableCopies(view: ClusterView, task: Task): readonly KnownVolume[] {
  const [node, service] = [view.get('node', task.nodeId), view.get('service', task.serviceId)];
  if (service === undefined || node?.description?.movesVolumes !== true || !isOnNode(task) || !isWanted(task))
    return [];
  const use = { usedBy: displayName(task, undefined), usedAt: task.meta.createdAt };
  return ownVolumes(view, task, service.spec).map((name) => ({ name, ...use }));
}

/** The node as a recovery leaves it. */
export function unconfirmed(node: Node): Node {
  const volumes = node.volumes?.map((copy) => (isGone(copy) ? copy : { ...copy, isUnconfirmed: true as const }));
  return volumes === undefined ? node : { ...node, volumes };
}

/** A copy that has vanished stays on record as an old one, so that no task starts empty. */
export function afterReport(known: readonly KnownVolume[], reported: readonly KnownVolume[]): readonly KnownVolume[] {
  const names = new Set(reported.map(({ name }) => name));
  const gone = known
    .filter((copy) => !names.has(copy.name) && (isGone(copy) || (copy.isUnconfirmed && copy.mark?.state !== 'partial')))
    .map(({ isUnconfirmed: _, ...copy }) => ({ ...copy, mark: goneMark }));
  return [...reported, ...gone].slice(0, knownVolumesMax);
}
