/** Which binds pin a task to its files, and where those are (`model/volumes/bind.ts`). Pure. */

import { replicasOf } from '../model/defaults.ts';
import type { Node, Service, Task } from '../model/objects.ts';
import { ownLabels } from '../model/services/labels.ts';
import { originOf } from '../model/services/one-off.ts';
import type { Mount, ServiceSpec, TaskSpec } from '../model/spec.ts';
import { TemplateBudget } from '../model/values/template-budget.ts';
import { findBindDevice } from '../model/values/volume-options.ts';
import type { ClusterView } from '../model/view.ts';
import { type BindHome, bindsMax, type TaskBind } from '../model/volumes/bind.ts';
import { isDataMount, outlastsBoot } from '../model/volumes/data.ts';
import { expandName } from '../tasks/mounts.ts';
import { hostnameOf } from '../tasks/name.ts';
import { isLive, isRunningOn } from '../tasks/task.ts';
import { fillInDefinitions } from './definitions.ts';

/** Whether a mount of the spec may be a data bind. A volume may be defined as one elsewhere. */
export function mayWriteToBind({ ContainerSpec }: TaskSpec): boolean {
  return ContainerSpec.Mounts?.some(isDataMount) === true;
}

/**
 * Lists the sources of the binds whose files the slot's next task needs, with their templates.
 * `spec` is the service's, which may be newer than the task.
 */
export function listDataBinds(view: ClusterView, task: Task, spec: ServiceSpec | undefined): readonly string[] {
  if (spec?.Mode.Replicated === undefined || !mayWriteToBind(task.spec)) return [];
  const replicas = ownLabels.autoscale.read(spec.Labels)?.max ?? replicasOf(spec);
  if (replicas > 1 || !ownLabels.sticky.read(spec.Labels)) return [];
  return listHostPaths(view, task);
}

/** Lists the task's binds by its service's spec or, once that is removed, by the record. */
function listOwnBinds(view: ClusterView, task: Task): readonly string[] {
  const spec = view.get('service', task.serviceId)?.spec;
  const isRecorded = spec === undefined && findStoredHome(view, task.serviceName) !== undefined;
  return isRecorded ? listHostPaths(view, task) : listDataBinds(view, task, spec);
}

function listHostPaths(view: ClusterView, task: Task): readonly string[] {
  const sources = (fillInDefinitions(view, task).ContainerSpec.Mounts ?? []).flatMap((mount) => {
    const source = readHostPath(mount);
    if (source === undefined || !isDataMount(mount)) return [];
    // A device in `/run`, or one that is named after this task, has no files for a later task.
    return outlastsBoot(source) && !/\.Task\.(ID|Name)/.test(source) ? source : [];
  });
  return [...new Set(sources)].slice(0, bindsMax);
}

/** Returns the path of the host that a bind mounts, or a volume with `o: bind`. */
export function readHostPath({ Type, Source, VolumeOptions }: Mount): string | undefined {
  if (Type === 'bind') return Source;
  const { Name = '', Options = {} } = VolumeOptions?.DriverConfig ?? {};
  return ['', 'local'].includes(Name) ? findBindDevice(Options) : undefined;
}

/** Returns the path that a source means on the task's node. Undefined: the node refuses it. */
export function expandSource(source: string, task: Task, node: Node): string | undefined {
  return expandName(source, task, node, new TemplateBudget());
}

/** Finds the stored record of the service's binds. */
export function findStoredHome(view: ClusterView, name: string): BindHome | undefined {
  const stored = view.cluster()?.bindHomes?.find(({ service }) => service === name);
  const { id, firstHome } = view.serviceByName(name) ?? {};
  // What a service has found at its creation outranks the record of an earlier one of its name.
  return stored?.serviceId === id ? stored : (firstHome ?? stored);
}

/**
 * Finds where the service has the files of its binds. A task that runs outranks the record, since a
 * task may outlast the successor that was recorded.
 */
export function findBindHome(view: ClusterView, { id, spec }: Pick<Service, 'id' | 'spec'>): BindHome | undefined {
  const stored = findStoredHome(view, spec.Name);
  const node = view.get('node', listRunningTasks(view, id).at(-1)?.nodeId ?? '');
  if (node === undefined) return stored;
  return { filled: [], ...stored, service: spec.Name, serviceId: id, nodeId: node.id, hostname: hostnameOf(node) };
}

/** Lists the service's tasks that run, except those whose files a user has given up. */
export function listRunningTasks(view: ClusterView, serviceId: string): readonly Task[] {
  return [...view.tasksOfService(serviceId)].filter(
    (task) => isRunningOn(task, view.get('node', task.nodeId)) && task.leave?.reason !== 'volume',
  );
}

/** Returns a one-off as a task of the service whose files it uses, and any other task as it is. */
function resolveOrigin(task: Task): Task {
  const origin = originOf(task.serviceLabels);
  return origin === undefined ? task : { ...task, ...origin, slot: Number(origin.slot) };
}

/** Lists the sources in which the task has to find files. */
export function listNeededSources(view: ClusterView, given: Task): readonly string[] {
  const task = resolveOrigin(given);
  const sources = listOwnBinds(view, task);
  const filled = sources.length === 0 ? [] : findStoredHome(view, task.serviceName)?.filled;
  return sources.filter((source) => filled?.includes(source));
}

/** Lists what the task's node has to watch and check. */
export function listTaskBinds(view: ClusterView, given: Task): readonly TaskBind[] {
  const task = resolveOrigin(given);
  const sources = isLive(task) ? listOwnBinds(view, task) : [];
  const node = sources.length === 0 ? undefined : view.get('node', task.nodeId);
  if (node === undefined) return [];
  const needed = acceptsEmpty(view, task) ? [] : listNeededSources(view, task);
  return sources.flatMap((source) => {
    const path = expandSource(source, task, node);
    return path === undefined ? [] : { path, ...(needed.includes(source) && { needsFiles: true as const }) };
  });
}

/**
 * Whether the folders on the task's node are the right ones even if they are empty. They are if
 * another task runs on them, which may just have emptied them. They are also if the service was
 * removed, and its owner has emptied them to begin anew.
 */
function acceptsEmpty(view: ClusterView, { id, serviceId, serviceName, nodeId }: Task): boolean {
  const stored = findStoredHome(view, serviceName);
  if (stored?.nodeId === nodeId && stored.serviceId !== serviceId) return true;
  return listRunningTasks(view, serviceId).some((other) => other.id !== id && other.nodeId === nodeId);
}
