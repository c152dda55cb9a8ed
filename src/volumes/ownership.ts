/** Which of its volumes are local, and which a task owns. `home.ts` finds their files. Pure. */

import { jobSizeOf, replicasOf } from '../model/defaults.ts';
import { ownLabels } from '../model/services/labels.ts';
import type { ServiceSpec } from '../model/spec.ts';
import type { ClusterView } from '../model/view.ts';
import { readOneNode } from '../model/volumes/accepted-split.ts';
import { listKeptNames } from '../model/volumes/kept.ts';
import { oneNodeLabel } from '../model/volumes/volume.ts';
import { imaginedTask } from '../tasks/hypothetical-task.ts';
import { isDefined, isPerSlot, listMounts, listTaskVolumes, type Named } from '../tasks/mounts.ts';
import { isGlobal } from '../tasks/slot.ts';
import { findDefinition, isRemote, type Volumes } from './definitions.ts';

/** Lists the names of the task's local volumes, which are folders of one node. */
export function listLocalVolumes(view: Volumes, task: Named): readonly string[] {
  return listTaskVolumes(task, undefined)
    .filter(({ name, mount }) => !isDefined(mount) && !isRemote(findDefinition(view, name)))
    .map(({ name }) => name);
}

/**
 * Lists the local volumes that the task owns, and so cannot start without: the next task of the
 * slot has the same name for them, and no other replica gets another copy. `spec` is the service's,
 * which may be newer than the task.
 */
export function listOwnedVolumes(view: Volumes, task: Named, spec: ServiceSpec): readonly string[] {
  // The task of a global service never changes its node, so it needs no claim.
  const names = isGlobal({ spec }) ? [] : listLastingVolumes(view, task);
  if (names.length === 0) return names;
  const replicas = spec.Mode.ReplicatedJob === undefined ? replicasOf(spec) : jobSizeOf(spec).totalCompletions;
  const isSticky = ownLabels.sticky.read(spec.Labels);
  const isOfSlot = (name: string) => replicas <= 1 || isPerSlot(task, name) || listKeptNames(task.spec).includes(name);
  return names.filter((name) => (isSticky && isOfSlot(name)) || isOneNode(view, task, name));
}

/** Lists the local volumes whose names depend neither on the node nor on the task's id. */
export function listLastingVolumes(view: Volumes, task: Named): readonly string[] {
  return [...new Set(listLocalVolumes(view, task))].filter(
    (name) => listMounts({ ...task, id: `${task.id}-next` }, name).length > 0,
  );
}

/**
 * Whether all consumers of the volume must share one copy (`x-one-node`). It is enough that the
 * volume, or any one mount or its service, says so.
 */
export function isOneNode(view: Volumes, task: Named, name: string): boolean {
  if (listMounts(task, name).some((mount) => readOneNode(mount, task.serviceLabels))) return true;
  if (oneNodeLabel.read(view.get('volume', name)?.spec.Labels)) return true;
  return [...view.servicesUsingVolume(name)].some(({ spec }) =>
    spec.TaskTemplate.ContainerSpec.Mounts?.some((mount) => mount.Source === name && readOneNode(mount, spec.Labels)),
  );
}

/** Whether each task of the service has a local volume of its own, which pins it to a node. */
export function ownsVolume(view: ClusterView, spec: ServiceSpec): boolean {
  const { keptVolumes } = view.serviceByName(spec.Name) ?? {};
  return listOwnedVolumes(view, imaginedTask({ id: 'service', spec, keptVolumes }), spec).length > 0;
}

/** Whether the service's tasks wait without limit for the nodes that have their volumes. */
export function waitsForData(view: ClusterView, spec: ServiceSpec): boolean {
  return ownsVolume(view, spec) && ownLabels.failoverDelay.read(spec.Labels) === undefined;
}
