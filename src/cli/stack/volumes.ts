/** Finds the volumes that `stack rm --volumes` removes, and those that it has to leave. */

import type { ApiNode, ApiService, ApiTask, ApiVolume, ApiVolumeOnNode, Client } from '../../client/index.ts';
import { inParts } from '../../client/request.ts';
import { listed } from '../../lib/listed.ts';
import { stackLabel } from '../../model/services/labels.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import { mountsOfSpec } from '../../stack/mounts/choose.ts';
import { imaginedTask } from '../../tasks/hypothetical-task.ts';
import { isDefined, listTaskVolumes } from '../../tasks/mounts.ts';
import { declaresVolume, keepMountingSlots, mountsVolume } from '../volume/mounting-slots.ts';

export interface StackToRemove {
  readonly stack: string;
  /** Its services, as they were before the removal. */
  readonly services: readonly ApiService[];
  /** All stacks that the command removes. */
  readonly leaving: readonly string[];
}

/** A task that has not ended, as far as the cluster knows. */
export interface UnendedTask {
  readonly task: ApiTask;
  readonly node: ApiNode | undefined;
}

export interface StackVolumes {
  /** The names of the volumes that have the stack's label. */
  readonly own: readonly string[];
  /** The volumes that may have it, which only their silent node can confirm. */
  readonly unreached: readonly { readonly name: string; readonly node: string }[];
  /**
   * The others that its services mount. An import or another stack has made them, so they stay, and
   * the next stack of this name would start on their files.
   */
  readonly staying: readonly ApiVolume[];
}

/** `lostTasks` may have made volumes that their nodes have not reported any more. */
export async function findStackVolumes(
  client: Client,
  { stack, services, leaving }: StackToRemove,
  lostTasks: readonly UnendedTask[] = [],
): Promise<StackVolumes> {
  const keptNames = services.flatMap(({ TsCluster }) => TsCluster?.KeptVolumes ?? []).map(({ Name }) => Name);
  const prefixes = [`${stack}_`, ...keptNames, ...services.flatMap(({ Spec }) => listPrefixes(Spec))];
  const [labelled, about] = await Promise.all([
    client.volumes.list({ label: [`${stackLabel}=${stack}`] }),
    client.volumes.listAbout({ prefixes }),
  ]);
  // A node may have answered for only one of the two lists.
  const all = [...(labelled.Volumes ?? []), ...(about.Volumes ?? [])];
  // The next stack of this name would wait for a volume that was lost with a removed node.
  const lost = (about.Lost ?? []).filter(({ Name, Slots }) => services.some((one) => declaresVolume(one, Name, Slots)));
  const own = new Set([...all.filter(({ Labels }) => Labels?.[stackLabel] === stack), ...lost].map(({ Name }) => Name));
  const doubtful = [
    ...all.flatMap((volume) => listSilentCopies(volume, stack).map(({ Node }) => ({ name: volume.Name, node: Node }))),
    ...lostTasks
      .flatMap((unended) => listDeclaredVolumes(unended, services))
      .filter(({ name }) => !all.some(({ Name }) => Name === name)),
  ].filter(({ name }) => !own.has(name));
  const unreached = [...Map.groupBy(doubtful, ({ name }) => name)].map(([name, copies]) => ({
    name,
    node: listed([...new Set(copies.map(({ node }) => node))]),
  }));
  const staying = (about.Volumes ?? []).filter(
    (volume) =>
      !own.has(volume.Name) &&
      !unreached.some(({ name }) => name === volume.Name) &&
      !leaving.includes(volume.Labels?.[stackLabel] ?? '') &&
      listUsers(volume, services).length > 0,
  );
  return { own: [...own], unreached, staying };
}

/** Lists how the names of the service's slots and volumes begin. */
function listPrefixes(spec: ServiceSpec): readonly string[] {
  const sources = mountsOfSpec(spec).flatMap(({ Type, Source }) => (Type === 'volume' && Source) || []);
  const cutAtTemplate = (source: string): string =>
    source.replaceAll(/\{\{ *\.Service\.Name *\}\}/g, spec.Name).split('{{')[0] ?? '';
  return [`${spec.Name}.`, ...sources.map(cutAtTemplate)];
}

/**
 * Lists the copies on silent nodes that may have the stack's label. A node of 0.10.0 has reported
 * no stack, so there the names of the volume and of its users have to do.
 */
function listSilentCopies({ Name, Labels, Scope, Status }: ApiVolume, stack: string): readonly ApiVolumeOnNode[] {
  if (Scope === 'global' || Object.keys(Labels ?? {}).length > 0) return [];
  return (Status?.Nodes ?? []).filter(({ IsSilent, NodeDown, Stack, LastUsedBy = [], Claim }) => {
    if (!IsSilent && !NodeDown) return false;
    if (Stack !== undefined) return Stack === stack;
    return [Name, ...LastUsedBy, ...(Claim?.Slots ?? [])].some((name) => name.startsWith(`${stack}_`));
  });
}

/** Lists the local volumes that the task creates for its stack if its node lacks them. */
function listDeclaredVolumes({ task, node }: UnendedTask, services: readonly ApiService[]): StackVolumes['unreached'] {
  const service = services.find(({ ID }) => ID === task.ServiceID);
  if (service === undefined || node === undefined) return [];
  const spec = { ...service.Spec, TaskTemplate: task.Spec };
  return listTaskVolumes(imaginedTask({ id: service.ID, spec }, task.Slot), undefined)
    .filter(({ mount }) => !isDefined(mount) && mount.VolumeOptions?.Labels?.[stackLabel] === spec.Labels[stackLabel])
    .map(({ name }) => ({ name, node: node.Description?.Hostname ?? node.ID }));
}

/** Says of each volume why it stays, and how to delete it. */
export async function explainStaying(
  client: Client,
  stack: string,
  volumes: readonly ApiVolume[],
): Promise<readonly string[]> {
  const sharing = await inParts(
    volumes.map(({ Name }) => Name),
    (part) => client.services.listUsers('volume', part),
  );
  const others = sharing.filter(({ Spec }) => Spec.Labels[stackLabel] !== stack);
  return volumes.map((volume) => {
    const users = listUsers(volume, others);
    const when = users.length === 0 ? '' : ` once it is no longer used by ${listed(users)}`;
    return `volume ${volume.Name} stays, because the stack has not created it. To delete it with its files${when}, run "tscluster volume rm ${volume.Name}"`;
  });
}

/** Lists the names of those services that mount the volume, in any of their slots. */
function listUsers({ Name, Status }: ApiVolume, services: readonly ApiService[]): readonly string[] {
  const slots = (Status?.Nodes ?? []).flatMap(({ Claim }) => Claim?.Slots ?? []);
  return services
    .filter((service) => mountsVolume(service, Name) || keepMountingSlots(slots, Name, [service]).length > 0)
    .map(({ Spec }) => Spec.Name);
}
