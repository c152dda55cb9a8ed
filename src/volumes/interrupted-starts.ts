/** Which tasks and services use the files that an interrupted first start has left. Pure. */

import type { Service, Task } from '../model/objects.ts';
import type { Mount } from '../model/spec.ts';
import type { ClusterView } from '../model/view.ts';
import { databaseOf, isWithin } from '../model/volumes/database-servers.ts';
import type { FirstStart, InterruptedStart } from '../model/volumes/first-start.ts';
import { listTaskVolumes } from '../tasks/mounts.ts';
import { slotsOf } from '../tasks/slot.ts';

export interface InterruptedUse {
  readonly start: InterruptedStart;
  /** The last task of its slot that has had a container. */
  readonly task: Task;
}

/** Lists the interrupted starts that nobody has accepted. */
export function listUnacceptedStarts(view: ClusterView): readonly InterruptedStart[] {
  return view.cluster()?.interruptedStarts?.filter(({ isAccepted }) => isAccepted !== true) ?? [];
}

/** Lists those unaccepted starts on whose files the service has last started a task. */
export function listInterruptedUses(view: ClusterView, service: Service): readonly InterruptedUse[] {
  const all = listUnacceptedStarts(view);
  // A sidecar on the same volume is not the database, but the database under a new name is.
  const starts = all.filter(({ serviceName }) => serviceName === service.spec.Name || databaseOf(service.spec));
  if (starts.length === 0) return [];
  const latest = slotsOf(view.tasksOfService(service.id), (id) => view.get('node', id)).flatMap(
    ({ tasks }) => tasks.findLast(({ status }) => status.container !== undefined) ?? [],
  );
  return starts.flatMap((start) => {
    const task = latest.find((one) => usesFilesOf(view, one, start));
    return task === undefined ? [] : { start, task };
  });
}

/**
 * Whether the task mounts the files of this start. Those of a local volume are on one node. Others
 * may be on shared storage, so they count for the same slot on any node.
 */
export function usesFilesOf(view: ClusterView, task: Task, start: InterruptedStart): boolean {
  const isSameSlot = task.serviceName === start.serviceName && task.slot === start.slot && task.pinned !== true;
  const mayBeShared = start.firstStart.volume === undefined && isSameSlot;
  if (task.nodeId !== start.nodeId && !mayBeShared) return false;
  return listSources(view, task).some(({ source }) => source === start.source);
}

/** Names the volume or folder on which the task has made its first start. */
export function findSource(view: ClusterView, task: Task, { volume, target }: FirstStart): string | undefined {
  const isAtTarget = (path: string) => isWithin(path, target) && isWithin(target, path);
  return volume ?? listSources(view, task).find((one) => isAtTarget(one.target))?.source;
}

function listSources(view: ClusterView, task: Task): readonly { source: string; target: string }[] {
  const names = new Map(listTaskVolumes(task, view.get('node', task.nodeId)).map(({ mount, name }) => [mount, name]));
  const formatSource = (mount: Mount): string =>
    [names.get(mount) ?? mount.Source, mount.VolumeOptions?.Subpath].filter(Boolean).join('/');
  const named = (task.spec.ContainerSpec.Mounts ?? []).filter(({ Source }) => Source);
  return [
    ...named.map((mount) => ({ source: formatSource(mount), target: mount.Target })),
    ...(task.status.container?.anonymousVolumes ?? []).map(({ name, target }) => ({ source: name, target })),
  ];
}
