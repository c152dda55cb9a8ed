/** Resolves a task's volumes and their definitions. Pure. */

import { jobSizeOf, replicasOf } from '../model/defaults.ts';
import type { Node, Task } from '../model/objects.ts';
import { ownLabels } from '../model/service-labels.ts';
import type { Labels, Mount, ServiceSpec, TaskSpec } from '../model/spec.ts';
import { expandTemplate } from '../model/values/template.ts';
import { volumePlugin } from '../model/values/volume-options.ts';
import type { ClusterView } from '../model/view.ts';
import { templateContext } from './name.ts';
import { isGlobal } from './slot.ts';

type Named = Parameters<typeof templateContext>[0] & { readonly spec: TaskSpec };
type DescribedNode = Pick<Node, 'description'>;
type Volumes = Pick<ClusterView, 'get' | 'servicesUsingVolume'>;

export interface TaskVolume {
  readonly name: string;
  readonly mount: Mount;
}

/**
 * Its named volumes. Without a node, those whose name depends on one are left out. A template that
 * cannot be expanded makes the node refuse the task.
 */
export function volumesOf(task: Named, node: DescribedNode | undefined): readonly TaskVolume[] {
  const found: TaskVolume[] = [];
  for (const mount of task.spec.ContainerSpec.Mounts ?? []) {
    const { Type: type, Source: source = '' } = mount;
    if (type !== 'volume' || source === '') continue;
    const name = nameOn(source, task, node);
    if (name !== undefined) found.push({ name, mount });
  }
  return found;
}

const nowhere = { hostname: '', platform: { architecture: '', os: '' } };

function nameOn(source: string, task: Named, node: DescribedNode | undefined): string | undefined {
  if (!source.includes('{{')) return source;
  if (node?.description === undefined && source.includes('.Node')) return undefined;
  try {
    return expandTemplate(source, templateContext(task, node?.description ?? nowhere), 'mounts');
  } catch {
    return undefined;
  }
}

/** The names of its plain volumes, which are folders of one node. */
export function plainVolumes(view: Volumes, task: Named): readonly string[] {
  return volumesOf(task, undefined)
    .filter(({ name, mount }) => !isDefined(mount) && !isRemote(definitionOf(view, name)))
    .map(({ name }) => name);
}

export function isRemote(definition: VolumeDefinition | undefined): boolean {
  return definition !== undefined && (definition.driver !== 'local' || Object.keys(definition.options).length > 0);
}

/**
 * The plain volumes that belong to the task's slot: the next task of the slot has the same name
 * for them, and no other replica has. `spec` is the service's, which may be newer than the task.
 */
export function ownVolumes(view: Volumes, task: Named, spec: ServiceSpec): readonly string[] {
  const names = isGlobal({ spec }) || !ownLabels.sticky.read(spec.Labels) ? [] : plainVolumes(view, task);
  if (names.length === 0) return names;
  const namesOf = (other: Named) => volumesOf(other, undefined).map(({ name }) => name);
  const next = namesOf({ ...task, id: `${task.id}-next` });
  const replicas = spec.Mode.ReplicatedJob === undefined ? replicasOf(spec) : jobSizeOf(spec).totalCompletions;
  const shared = replicas > 1 ? namesOf({ ...task, slot: task.slot + 1 }) : [];
  return names.filter((name) => next.includes(name) && !shared.includes(name));
}

/** Whether each task of the service has a plain volume of its own, which ties it to a node. */
export function ownsVolume(view: Volumes, spec: ServiceSpec): boolean {
  const { Name: serviceName, Labels: serviceLabels, TaskTemplate } = spec;
  const task = {
    id: 'task',
    serviceId: 'service',
    serviceName,
    serviceLabels,
    slot: 1,
    nodeId: '',
    spec: TaskTemplate,
  };
  return ownVolumes(view, task, spec).length > 0;
}

/** Whether its tasks wait for their nodes without limit. */
export function waitsForData(view: Volumes, spec: ServiceSpec): boolean {
  return ownsVolume(view, spec) && ownLabels.failoverDelay.read(spec.Labels) === undefined;
}

export interface VolumeDefinition {
  readonly driver: string;
  readonly options: Labels;
  readonly labels: Labels;
  /** The definition's source, for messages: `the cluster` or `service NAME`. */
  readonly by: string;
}

/**
 * The definition for mounts that give only the volume's name. Without it, the same name could mean
 * an empty directory on one node and a network share on another.
 */
export function definitionOf(view: Volumes, name: string): VolumeDefinition | undefined {
  const spec = view.get('volume', name)?.spec;
  if (spec !== undefined) {
    const { Driver: driver = '', DriverOpts: options = {}, Labels: labels } = spec;
    return { driver: driver || 'local', options, labels, by: 'the cluster' };
  }
  for (const service of view.servicesUsingVolume(name)) {
    const mount = service.spec.TaskTemplate.ContainerSpec.Mounts?.find((one) => one.Source === name && isDefined(one));
    if (mount !== undefined) return { ...definedBy(mount), by: `service ${service.spec.Name}` };
  }
  return undefined;
}

/** Whether the mount specifies a driver or driver options itself. */
export function isDefined({ VolumeOptions: volume }: Mount): boolean {
  const { Name: name = '', Options: options = {} } = volume?.DriverConfig ?? {};
  return !['', 'local'].includes(name) || Object.keys(options).length > 0;
}

export function definedBy({ VolumeOptions: volume }: Mount): Omit<VolumeDefinition, 'by'> {
  const { Name: name = '', Options: options = {} } = volume?.DriverConfig ?? {};
  return { driver: name || 'local', options, labels: volume?.Labels ?? {} };
}

/** The task's spec with volume definitions filled in, so that its node can create the volumes. */
export function withDefinitions(view: Volumes, task: Task): TaskSpec {
  const undefinedOnes = volumesOf(task, view.get('node', task.nodeId)).filter(({ mount }) => !isDefined(mount));
  const found = new Map(
    undefinedOnes.flatMap(({ name, mount }) => {
      const definition = definitionOf(view, name);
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

/** The volume plugins that the mounts of a spec name. */
export function ownDrivers({ ContainerSpec: { Mounts: mounts = [] } }: TaskSpec): readonly string[] {
  return mounts.flatMap(({ VolumeOptions: options }) => volumePlugin(options)?.driver ?? []);
}

/** The plugins of the volumes that are defined outside the task's spec. */
export function inheritedDrivers(view: Volumes, task: Named): readonly string[] {
  return volumesOf(task, undefined).flatMap(({ name, mount }) => {
    const driver = isDefined(mount) ? undefined : definitionOf(view, name)?.driver;
    return volumePlugin({ DriverConfig: { Name: driver ?? '' } })?.driver ?? [];
  });
}

/** Whether any node has reported this volume plugin. */
export function isDriverKnown(view: Pick<ClusterView, 'list'>, driver: string): boolean {
  return [...view.list('node')].some(({ description }) =>
    description?.engine.plugins.some(({ type, name }) => type === 'Volume' && name === driver),
  );
}
