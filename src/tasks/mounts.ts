/** Which named volumes a task mounts, by its spec alone. Pure. */

import type { Node, Service } from '../model/objects.ts';
import type { Mount, TaskSpec } from '../model/spec.ts';
import { expandTemplate } from '../model/values/template.ts';
import { TemplateBudget } from '../model/values/template-budget.ts';
import { isNamedVolume } from '../model/volumes/volume.ts';
import { imaginedTask } from './hypothetical-task.ts';
import { templateContext } from './name.ts';

export type Named = Parameters<typeof templateContext>[0] & { readonly spec: TaskSpec };
type DescribedNode = Pick<Node, 'description'>;

export interface TaskVolume {
  readonly name: string;
  readonly mount: Mount;
}

/**
 * Lists the task's named volumes. Without a node, those whose name depends on one are left out. So
 * are templates that cannot be expanded, which make the node refuse the task.
 */
export function listTaskVolumes(task: Named, node: DescribedNode | undefined): readonly TaskVolume[] {
  const found: TaskVolume[] = [];
  const budget = new TemplateBudget();
  for (const mount of task.spec.ContainerSpec.Mounts ?? []) {
    if (!isNamedVolume(mount)) continue;
    const name = expandName(mount.Source, task, node, budget);
    if (name !== undefined) found.push({ name, mount });
  }
  return found;
}

export function hasNamedVolume({ ContainerSpec }: TaskSpec): boolean {
  return ContainerSpec.Mounts?.some(isNamedVolume) === true;
}

/** Whether the service has a named or a kept volume. */
export function usesVolume({ spec, keptVolumes }: Service): boolean {
  return keptVolumes !== undefined || hasNamedVolume(spec.TaskTemplate);
}

/** Whether the mount of a named volume has no driver or options, so that it may be local. */
export function mayHaveLocalVolume({ ContainerSpec }: TaskSpec): boolean {
  return ContainerSpec.Mounts?.some((mount) => isNamedVolume(mount) && !isDefined(mount)) === true;
}

const nowhere = { hostname: '', platform: { architecture: '', os: '' } };

/** Fills in the templates of a mount's source. Undefined: it needs a node, or is invalid. */
export function expandName(
  source: string,
  task: Named,
  node: DescribedNode | undefined,
  budget: TemplateBudget,
): string | undefined {
  if (!source.includes('{{')) return source;
  if (node?.description === undefined && source.includes('.Node')) return undefined;
  try {
    return expandTemplate(source, templateContext(task, node?.description ?? nowhere), 'mounts', budget);
  } catch {
    return undefined;
  }
}

/**
 * Fills in the actions of a volume's name that are the same for all tasks of the service. Those
 * that depend on the task or its node stay.
 */
export function expandForService(source: string, service: Pick<Service, 'id' | 'spec'>): string {
  const [task, budget] = [imaginedTask(service), new TemplateBudget()];
  const expand = (text: string) => (/Task|Node/.test(text) ? undefined : expandName(text, task, undefined, budget));
  // An action within a condition may not apply.
  if (/\{\{-?\s*if\b/.test(source)) return expand(source) ?? source;
  return source.replaceAll(/\{\{.*?\}\}/g, (action) =>
    /^\{\{ *\.Task\.Name *\}\}$/.test(action) ? `${service.spec.Name}.${action}` : (expand(action) ?? action),
  );
}

/** Whether the other slots of the service have other names for the volume. */
export function isPerSlot(task: Named, name: string): boolean {
  return listMounts({ ...task, slot: task.slot + 1 }, name).length === 0;
}

/** Lists the task's mounts of the volume with this name. */
export function listMounts(task: Named, name: string): readonly Mount[] {
  return listTaskVolumes(task, undefined).flatMap((volume) => (volume.name === name ? volume.mount : []));
}

export function writesTo(task: Named, name: string): boolean {
  return listMounts(task, name).some(({ ReadOnly }) => ReadOnly !== true);
}

/** Whether the mount specifies a driver or driver options itself. */
export function isDefined({ VolumeOptions: volume }: Mount): boolean {
  const { Name: name = '', Options: options = {} } = volume?.DriverConfig ?? {};
  return !['', 'local'].includes(name) || Object.keys(options).length > 0;
}
