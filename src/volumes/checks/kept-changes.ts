/** What a change of a service means for its kept volumes (`model/volumes/kept.ts`). Pure. */

import { listed } from '../../lib/listed.ts';
import { replicasOf } from '../../model/defaults.ts';
import { scaleToMax } from '../../model/schedules/autoscale.ts';
import { ownLabels, stackLabel } from '../../model/services/labels.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { databaseAt, databaseOf } from '../../model/volumes/database-servers.ts';
import {
  atLastSize,
  hasOtherImage,
  type Keeper,
  type KeptOwner,
  type KeptVolume,
  listMountedVolumes,
} from '../../model/volumes/kept.ts';
import { listRemoved } from '../../model/volumes/removed.ts';
import { oneNodeLabel } from '../../model/volumes/volume.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { listCopies } from '../claims.ts';
import { findKeptOwner, listInheritedVolumes, listLeftVolumes } from '../kept.ts';
import { formatCopyCommand, suggestVolumeName } from './copy-advice.ts';
import { findOwnRecord } from './removed.ts';
import type { ServiceWrite } from './service-write.ts';

/** Refuses a second replica, which would not have the kept files. */
export function findKeptVolumeRefusal(write: ServiceWrite): string | undefined {
  const { view, spec, before } = write;
  const isSingle = (one: ServiceSpec): boolean => replicasOf(scaleToMax(one)) <= 1;
  if (isSingle(spec)) return undefined;
  const last = before ? atLastSize(before) : findOwnRecord(listRemoved(view.cluster()), spec)?.spec;
  if (last !== undefined && !isSingle(last)) return undefined;
  const keptVolumes = before === undefined ? listInheritedVolumes(view, spec) : before.keptVolumes;
  const staying = listMountedVolumes({ spec, keptVolumes });
  // The members of a replicated database have a volume each, so one more is nothing new.
  return new Set(staying.map(({ slot }) => slot)).size === 1 ? describeRefusal(write, staying) : undefined;
}

function describeRefusal(write: ServiceWrite, all: readonly KeptVolume[]): string {
  const { view, spec, before } = write;
  const { Name } = spec;
  // Each server of a database needs its own volume. The replicas of other services share one.
  const isPerSlot = databaseOf(spec) !== undefined || all.some(({ target }) => databaseAt(target));
  const copies = all.map((kept) => {
    const name = suggestVolumeName(Name, kept.target) + (isPerSlot ? `-${kept.slot}` : '');
    return formatCopyCommand(kept.name, name, listImportFlags(view, kept, name));
  });
  const command = stackLabel in spec.Labels ? 'stack deploy' : `service ${before ? 'update' : 'create'}`;
  const change = `# make this change by "${command}", with ${all.map(({ target }) => formatMount(write, target, isPerSlot)).join(' ')}`;
  const steps =
    before === undefined
      ? [...copies, change]
      : [`tscluster service stop ${Name}`, ...copies, change, `tscluster service start ${Name}`];
  const names = all.map(({ name }) => name);
  const flags = names.map((name) => `--leave-volume ${name}`).join(' ');
  return [
    `service ${Name} keeps its files in ${listed(all.map(({ target }) => target))} in an anonymous volume, and another replica would not have them.`,
    'To keep them in a named volume:',
    ...steps.map((step) => `    ${step}`),
    `To go on without them, make this change by "${command}" with ${flags}, which deletes nothing.`,
    `With Docker's client, give the service the label ${ownLabels.leaveVolume.name}=${names.join()} (in a stack's file, under deploy.labels)`,
  ].join('\n');
}

/** Words the named volume that is to take a kept one's place, as a flag or for a stack's file. */
function formatMount({ spec, before }: ServiceWrite, target: string, isPerSlot: boolean): string {
  const stack = spec.Labels[stackLabel];
  const name = suggestVolumeName(spec.Name, target);
  const source = isPerSlot ? `${name}-{{.Task.Slot}}` : name;
  if (stack === undefined) {
    const label = isPerSlot ? '' : `,volume-label=${oneNodeLabel.name}=true`;
    return `--mount${before ? '-add' : ''} source=${source},target=${target}${label}`;
  }
  const key = name.replace(`${stack}_`, '');
  const options = isPerSlot ? `{ name: "${source}" }` : `{ labels: { ${oneNodeLabel.name}: "true" } }`;
  return `"${key}:${target}" in its volumes, and ${key}: ${options} under the top-level volumes`;
}

/** The copy goes to the node of the kept volume, where the service is known to fit. */
function listImportFlags(view: ClusterView, kept: KeptVolume, name: string): readonly string[] {
  const home = listCopies(view, kept.name).find(({ claim }) => claim)?.node ?? view.get('node', String(kept.slot));
  return [...(home ? [`--node ${hostnameOf(home)}`] : []), ...(listCopies(view, name).length > 0 ? ['--replace'] : [])];
}

/**
 * Warns of the kept volumes that a write leaves unused. `view` has that write, and `before` is the
 * service's earlier spec.
 */
export function warnOfUnusedVolumes(view: ClusterView, spec: ServiceSpec, before?: ServiceSpec): readonly string[] {
  const { keptVolumes } = view.serviceByName(spec.Name) ?? {};
  if (before !== undefined && keptVolumes === undefined) return [];
  // A rollback changes the service's records at once, but their copies in `Volume.keptFor` only
  // once a task has run. So the copies still show the volumes that the last task had.
  const inUse = listLeftVolumes(view, spec);
  const earlier = before === undefined ? inUse : listMountedVolumes({ spec: before, keptVolumes: inUse });
  return earlier
    .filter(({ name }) => !mountsVolume({ spec, keptVolumes }, name))
    .map(
      ({ name, target }) =>
        `new tasks of ${spec.Name} no longer have volume ${name} at ${target}. Its files stay until you run "tscluster volume rm ${name}"`,
    );
}

/**
 * Warns that the service whose volume was restored does not get it: it has another by now, or the
 * backup has the files of another image.
 */
export function warnOfUnmountedVolume(view: ClusterView, name: string, owner: KeptOwner): readonly string[] {
  const service = view.serviceByName(owner.service);
  const kept = findKeptOwner(view, name);
  if (service === undefined ? kept !== undefined : mountsVolume(service, name)) return [];
  const why =
    service !== undefined && kept !== undefined && hasOtherImage(kept, service.spec.TaskTemplate)
      ? `does not get volume ${name}, which has files of the image ${kept.filledBy}`
      : `has gone on without volume ${name}`;
  return [`${owner.service} ${why}. To give it these files, mount that external volume at ${owner.target}`];
}

/** Whether the service's next tasks have the volume, as a kept one or by its name. */
function mountsVolume(keeper: Keeper, name: string): boolean {
  const { Mounts = [] } = keeper.spec.TaskTemplate.ContainerSpec;
  return listMountedVolumes(keeper).some((one) => one.name === name) || Mounts.some(({ Source }) => Source === name);
}
