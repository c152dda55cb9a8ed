/** Finds the data that a new service would leave, because it takes the place of another. Pure. */

import { defined } from '../lib/defined.ts';
import { unknownPath } from '../model/messages/plan-findings.ts';
import { isJobSpec } from '../model/services/job.ts';
import { ownLabels, stackLabel } from '../model/services/labels.ts';
import { hasSameImage } from '../model/services/renamed.ts';
import type { Mount, ServiceSpec } from '../model/spec.ts';
import type { ClusterView } from '../model/view.ts';
import { isSamePath, listUploads } from '../model/volumes/anonymous-mounts.ts';
import { isDataMount } from '../model/volumes/data.ts';
import { findMountOver } from '../model/volumes/database-servers.ts';
import type { KeptFor } from '../model/volumes/kept.ts';
import { isNamedVolume, listUses, type ReportedVolume } from '../model/volumes/volume.ts';
import { parseSlot } from '../tasks/name.ts';
import { findStoredHome } from '../tasks/volumes/binds.ts';
import { expandForService, isDefined } from '../tasks/volumes/volumes.ts';
import { listInheritedVolumes, readRepository } from './kept.ts';
import { compareLayouts, compileSource, type Former, isMounted, type LeftPlace, readLayout } from './left-data.ts';

/** Lists what a new service leaves of a removed one of its name. */
export function listLeftByCreation(view: ClusterView, spec: ServiceSpec): readonly LeftPlace[] {
  const keptVolumes = listInheritedVolumes(view, spec);
  const successor = { spec, keptVolumes };
  const kept = keptVolumes.length === 0 ? [] : compareLayouts(view, imagineRemoved(view, spec, keptVolumes), successor);
  // Outside a stack, a name that is used again says nothing of the volumes that go with it.
  return spec.Labels[stackLabel] === undefined
    ? kept
    : [...kept, ...listFormerVolumes(view, successor), ...listFormerBinds(view, successor)];
}

/**
 * Lists what a new service of a deploy leaves if it is one of `gone` under another name. `view` has
 * all writes of the deploy, so that a volume which another service gets is not left.
 */
export function listLeftByRename(view: ClusterView, spec: ServiceSpec, gone: readonly Former[]): readonly LeftPlace[] {
  const except = [spec.Name, ...gone.map((one) => one.spec.Name)];
  return gone
    .filter((one) => hasSameImage(one.spec, spec) && isJobSpec(one.spec) === isJobSpec(spec))
    .flatMap((former) => compareLayouts(view, former, { spec }))
    .filter(({ current }) => !isMounted(view, current, except));
}

/**
 * Lists the removed services of the spec's stack and image. Only their kept volumes tell of them.
 */
export function listRemovedServices(view: ClusterView, spec: ServiceSpec): readonly Former[] {
  const kept = listOrphanedVolumes(view, spec).filter(({ repository }) => repository === readRepository(spec));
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
 * Makes up the removed service that had these kept volumes. Its spec is gone, so it counts as the
 * new one without the mounts that it cannot have had.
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
 * Lists the named volumes that a removed service of this name has used, if the new one would start
 * on a volume that no node has, or without any. Otherwise the service has left them earlier.
 */
function listFormerVolumes(view: ClusterView, successor: Former): readonly LeftPlace[] {
  const { spec } = successor;
  const used = ownLabels.sticky.read(spec.Labels) ? listUsedVolumes(view, spec.Name) : [];
  if (used.length === 0) return [];
  const { mounts, folder } = readLayout(view, successor, 1);
  const data = mounts.filter(isDataMount);
  const next = data.find((one) => isNewVolume(view, spec, one));
  const lacksData = folder === undefined ? data.length === 0 : findMountOver(data, folder) === undefined;
  if (next === undefined && !lacksData) return [];
  const path = next?.Target ?? folder ?? unknownPath;
  return used
    .filter(({ name }) => view.get('volume', name)?.keptFor === undefined && !mountsVolume(spec, name))
    .map(({ name, slot }): LeftPlace => {
      const ofSlot = new RegExp(`(?<!\\d)${slot}(?=\\D*$)`);
      const Source = next?.Source?.includes('.Task.Slot') ? name.replace(ofSlot, '{{.Task.Slot}}') : name;
      const isHandedOver = [...view.list('service')].some((other) => mountsVolume(other.spec, name));
      const current = { Type: 'volume', Source, Target: unknownPath };
      return {
        former: { spec },
        spec,
        slot,
        current,
        path,
        ...defined({ next }),
        ...(isHandedOver && { isHandedOver }),
      };
    });
}

/**
 * Lists the binds in which a removed service of this name had files, if the new one has none of
 * them, and no volume that a node has.
 */
function listFormerBinds(view: ClusterView, successor: Former): readonly LeftPlace[] {
  const { spec } = successor;
  const { filled = [] } = (ownLabels.sticky.read(spec.Labels) && findStoredHome(view, spec.Name)) || {};
  if (filled.length === 0) return [];
  const { mounts, folder } = readLayout(view, successor, 1);
  const data = mounts.filter(isDataMount);
  const hasFormer = mounts.some(({ Source = '' }) => filled.includes(Source));
  if (hasFormer || data.some((one) => one.Type === 'volume' && !isNewVolume(view, spec, one))) return [];
  const next = folder === undefined ? data[0] : findMountOver(data, folder);
  const path = next?.Target ?? folder ?? unknownPath;
  // The record also has the sources of earlier specs, and those of the last one come last.
  return filled.slice(-1).map((Source): LeftPlace => {
    const current = { Type: 'bind', Source, Target: unknownPath };
    const isHandedOver = isMounted(view, current, [spec.Name]);
    return {
      former: { spec },
      spec,
      slot: 1,
      current,
      path,
      ...defined({ next }),
      ...(isHandedOver && { isHandedOver }),
    };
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
