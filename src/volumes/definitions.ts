/** Which driver and options a volume has, wherever they are written. Pure. */

import type { Task } from '../model/objects.ts';
import type { Labels, Mount, TaskSpec } from '../model/spec.ts';
import { findVolumePlugin } from '../model/values/volume-options.ts';
import type { ClusterView } from '../model/view.ts';
import { isDefined, listTaskVolumes, type Named } from '../tasks/mounts.ts';

export type Volumes = Pick<ClusterView, 'get' | 'servicesUsingVolume'>;

export function isRemote(definition: VolumeDefinition | undefined): boolean {
  return definition !== undefined && (definition.driver !== 'local' || Object.keys(definition.options).length > 0);
}

export interface VolumeDefinition {
  readonly driver: string;
  readonly options: Labels;
  readonly labels: Labels;
  /** The definition's source, for messages: `the cluster` or `service NAME`. */
  readonly by: string;
}

/**
 * Returns the definition for mounts that give only the volume's name. Without it, the same name
 * could mean an empty directory on one node and a network share on another.
 */
export function findDefinition(view: Volumes, name: string): VolumeDefinition | undefined {
  const spec = view.get('volume', name)?.spec;
  if (spec !== undefined) {
    const { Driver: driver = '', DriverOpts: options = {}, Labels: labels } = spec;
    return { driver: driver || 'local', options, labels, by: 'the cluster' };
  }
  for (const service of view.servicesUsingVolume(name)) {
    const mount = service.spec.TaskTemplate.ContainerSpec.Mounts?.find((one) => one.Source === name && isDefined(one));
    if (mount !== undefined) return { ...readDefinition(mount), by: `service ${service.spec.Name}` };
  }
  return undefined;
}

export function readDefinition({ VolumeOptions: volume }: Mount): Omit<VolumeDefinition, 'by'> {
  const { Name: name = '', Options: options = {} } = volume?.DriverConfig ?? {};
  return { driver: name || 'local', options, labels: volume?.Labels ?? {} };
}

/** Returns the task's spec with volume definitions filled in, so that its node can create them. */
export function fillInDefinitions(view: Volumes, task: Task): TaskSpec {
  const undefinedOnes = listTaskVolumes(task, view.get('node', task.nodeId)).filter(({ mount }) => !isDefined(mount));
  const found = new Map(
    undefinedOnes.flatMap(({ name, mount }) => {
      const definition = findDefinition(view, name);
      return definition === undefined ? [] : [[mount, definition] as const];
    }),
  );
  if (found.size === 0) return task.spec;
  const mounts = task.spec.ContainerSpec.Mounts?.map((mount) => {
    const definition = found.get(mount);
    if (definition === undefined) return mount;
    const { driver, options, labels } = definition;
    const config = { Name: driver, Options: options };
    const own = { ...mount.VolumeOptions, Labels: { ...labels, ...mount.VolumeOptions?.Labels }, DriverConfig: config };
    return { ...mount, VolumeOptions: own };
  });
  return { ...task.spec, ContainerSpec: { ...task.spec.ContainerSpec, Mounts: mounts ?? [] } };
}

/** Lists the volume plugins that the mounts of a spec name. */
export function listOwnDrivers({ ContainerSpec: { Mounts: mounts = [] } }: TaskSpec): readonly string[] {
  return mounts.flatMap(({ VolumeOptions: options }) => findVolumePlugin(options)?.driver ?? []);
}

/** Lists the plugins of the volumes that are defined outside the task's spec. */
export function listInheritedDrivers(view: Volumes, task: Named): readonly string[] {
  return listTaskVolumes(task, undefined).flatMap(({ name, mount }) => {
    const driver = isDefined(mount) ? undefined : findDefinition(view, name)?.driver;
    return findVolumePlugin({ DriverConfig: { Name: driver ?? '' } })?.driver ?? [];
  });
}

/** Whether any node has reported this volume plugin. */
export function isDriverKnown(view: Pick<ClusterView, 'list'>, driver: string): boolean {
  return [...view.list('node')].some(({ description }) =>
    description?.engine.plugins.some(({ type, name }) => type === 'Volume' && name === driver),
  );
}
