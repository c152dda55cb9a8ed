/** Finds the data that a new service would leave, because it takes the place of another. Pure. */

import { unknownPath } from '../../model/messages/plan-findings.ts';
import { isJobSpec } from '../../model/services/job.ts';
import { ownLabels, stackLabel } from '../../model/services/labels.ts';
import { hasSameImage } from '../../model/services/renamed.ts';
import type { Mount, ServiceSpec } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { isSamePath, listUploads } from '../../model/volumes/anonymous-mounts.ts';
import { isDataMount } from '../../model/volumes/data.ts';
import { type KeptFor, readKeptOrigin } from '../../model/volumes/kept.ts';
import type { RemovedService } from '../../model/volumes/removed.ts';
import { isNamedVolume, listUses, type ReportedVolume } from '../../model/volumes/volume.ts';
import { expandForService, isDefined } from '../../tasks/mounts.ts';
import { parseSlot } from '../../tasks/name.ts';
import { listInheritedVolumes, readRepository } from '../kept.ts';
import { compareLayouts, compileSource, type Former, isMounted, type LeftPlace, readLayout } from './left-data.ts';
import { findOwnRecord, listOfStack } from './removed.ts';

/** Lists what a new service leaves of a removed one of its name. */
export function listLeftByCreation(
  view: ClusterView,
  spec: ServiceSpec,
  records: readonly RemovedService[],
): readonly LeftPlace[] {
  const keptVolumes = listInheritedVolumes(view, spec);
  const record = findOwnRecord(records, spec);
  const former = record === undefined ? imagineRemoved(view, spec, keptVolumes) : recall(record, keptVolumes);
  const isKnown = record !== undefined || keptVolumes.length > 0;
  const left = isKnown ? compareLayouts(view, former, { spec, keptVolumes }) : [];
  // Outside a stack, a new `db` may have nothing to do with the removed `db`. So named volumes and
  // binds do not count there, but only the kept volumes, which go by the service's name.
  if (spec.Labels[stackLabel] === undefined) return left.filter(({ current }) => readKeptOrigin(current));
  return record === undefined ? [...left, ...listFormerVolumes(view, { spec, keptVolumes })] : left;
}

function recall({ spec, folder }: RemovedService, keptVolumes: Former['keptVolumes']): Former {
  return { spec, keptVolumes, database: { folder } };
}

/** Whether a new service may be the other one under a new name. */
export function maySucceed(spec: ServiceSpec, other: ServiceSpec): boolean {
  return hasSameImage(other, spec) && isJobSpec(other) === isJobSpec(spec);
}

/**
 * Lists what a new service of a deploy leaves if it is one of `gone` under another name. `view` has
 * all writes of the deploy, so that a volume which another service gets is not left.
 */
export function listLeftByRename(view: ClusterView, spec: ServiceSpec, gone: readonly Former[]): readonly LeftPlace[] {
  const except = [spec.Name, ...gone.map((one) => one.spec.Name)];
  const successor = { spec, keptVolumes: listInheritedVolumes(view, spec) };
  return gone
    .filter((one) => maySucceed(spec, one.spec))
    .flatMap((former) => compareLayouts(view, former, successor))
    .filter(({ current }) => !isMounted(view, current, except));
}

/**
 * Lists the removed services of the stack that the new one may be under another name. If `stack rm`
 * has removed `web` and `worker`, and only `web` comes back, it is no renamed `worker`: the two
 * have run side by side. So for a service with a record of its own, only those count that were
 * created after its removal, or that took its place while it still ran.
 */
export function listRecordedServices(
  view: ClusterView,
  spec: ServiceSpec,
  records: readonly RemovedService[],
): readonly Former[] {
  const goneSince = findOwnRecord(records, spec)?.removedAt ?? Number.NEGATIVE_INFINITY;
  return listOfStack(records, spec)
    .filter((one) => one.createdAt > goneSince || one.succeeds?.includes(spec.Name))
    .filter((one) => view.serviceByName(one.spec.Name) === undefined)
    .map((one) => recall(one, listInheritedVolumes(view, one.spec)));
}

/**
 * Lists the removed services of the spec's stack and image that have no record, as when 0.9.0 has
 * removed them. Only their kept volumes tell of them.
 */
export function listUnrecordedServices(
  view: ClusterView,
  spec: ServiceSpec,
  records: readonly RemovedService[],
): readonly Former[] {
  if (findOwnRecord(records, spec) !== undefined) return [];
  const kept = listOrphanedVolumes(view, spec).filter(
    ({ repository, service }) =>
      repository === readRepository(spec) && !listOfStack(records, spec).some((one) => one.spec.Name === service),
  );
  return Array.from(
    Map.groupBy(kept, ({ service }) => service),
    ([Name, volumes]) => imagineRemoved(view, { ...spec, Name }, volumes),
  );
}

/** Lists the volumes that are kept for removed services of the spec's stack. */
export function listOrphanedVolumes(view: ClusterView, { Name, Labels }: ServiceSpec): readonly KeptFor[] {
  return [...view.list('volume')].flatMap(({ spec, keptFor }) => {
    if (keptFor === undefined || keptFor.unusedSince !== undefined) return [];
    const isOrphaned = keptFor.service !== Name && view.serviceByName(keptFor.service) === undefined;
    return isOrphaned && spec.Labels[stackLabel] === Labels[stackLabel] ? keptFor : [];
  });
}

/**
 * Makes up a removed service of which only these kept volumes are known. It is taken to be `spec`
 * without the mounts that it cannot have had: those at a kept volume's path, and volumes that no
 * node has.
 */
function imagineRemoved(view: ClusterView, spec: ServiceSpec, kept: NonNullable<Former['keptVolumes']>): Former {
  const { ContainerSpec: container } = spec.TaskTemplate;
  const isTaken = (path: string): boolean => kept.some(({ target }) => isSamePath(target, path));
  const Mounts = (container.Mounts ?? []).filter((one) => !isTaken(one.Target) && !isNewVolume(view, spec, one));
  const Secrets = listUploads(container).some(isTaken) ? [] : (container.Secrets ?? []);
  const Image = kept.find(({ filledBy }) => filledBy)?.filledBy ?? container.Image;
  const { [ownLabels.leaveVolume.name]: _, ...Labels } = spec.Labels;
  const TaskTemplate = { ContainerSpec: { ...container, Image, Mounts, Secrets } };
  return { spec: { ...spec, Labels, TaskTemplate }, keptVolumes: kept };
}

/**
 * Lists the named volumes that a service of this name has used, if it has no record and the new one
 * would start on a volume that no node has. If its volumes all exist, the old service may have
 * switched to them before its removal.
 */
function listFormerVolumes(view: ClusterView, successor: Former): readonly LeftPlace[] {
  const { spec } = successor;
  const used = ownLabels.sticky.read(spec.Labels) ? listUsedVolumes(view, spec.Name) : [];
  if (used.length === 0) return [];
  const next = readLayout(view, successor, 1).mounts.find((one) => isDataMount(one) && isNewVolume(view, spec, one));
  if (next === undefined) return [];
  return used
    .filter(({ name }) => view.get('volume', name)?.keptFor === undefined && !mountsVolume(spec, name))
    .map(({ name, slot }): LeftPlace => {
      const ofSlot = new RegExp(`(?<!\\d)${slot}(?=\\D*$)`);
      const Source = next.Source?.includes('.Task.Slot') ? name.replace(ofSlot, '{{.Task.Slot}}') : name;
      const isHandedOver = [...view.list('service')].some((other) => mountsVolume(other.spec, name));
      const current = { Type: 'volume', Source, Target: unknownPath };
      return { former: { spec }, spec, slot, current, path: next.Target, next, ...(isHandedOver && { isHandedOver }) };
    });
}

/** Lists the volumes that the nodes report as used by a service of this name. */
function listUsedVolumes(view: ClusterView, service: string): readonly { name: string; slot: number }[] {
  return listReported(view).flatMap((volume) => {
    const user = listUses(volume).find(({ usedBy }) => usedBy.startsWith(`${service}.`));
    const slot = user && parseSlot(user.usedBy);
    return slot?.service === service ? { name: volume.name, slot: slot.number || 1 } : [];
  });
}

function listReported(view: ClusterView): readonly ReportedVolume[] {
  return [...view.list('node')].flatMap(({ volumes = [] }) => volumes.filter(({ mark }) => mark === undefined));
}

/** Whether the mount is of a local volume that no node has. Nodes report no other kind. */
function isNewVolume(view: ClusterView, spec: ServiceSpec, mount: Mount): boolean {
  if (!isNamedVolume(mount) || isDefined(mount)) return false;
  const pattern = compileSource(expandForService(mount.Source, { id: '', spec }));
  return !listReported(view).some(({ name }) => pattern.test(name));
}

function mountsVolume(spec: ServiceSpec, name: string): boolean {
  const named = (spec.TaskTemplate.ContainerSpec.Mounts ?? []).filter(isNamedVolume);
  return named.some(({ Source }) => compileSource(expandForService(Source, { id: '', spec })).test(name));
}
