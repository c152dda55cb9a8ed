/**
 * The one comparison that guards a service's data: it finds the places that a service had, and that
 * its new spec no longer leads to. `left-files.ts` then says which have files. Pure.
 */

import { defined } from '../../lib/defined.ts';
import { replicasOf } from '../../model/defaults.ts';
import type { LeftData } from '../../model/messages/plan-findings.ts';
import { ownLabels } from '../../model/services/labels.ts';
import type { Mount, ServiceSpec } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { isSamePath, listUploads } from '../../model/volumes/anonymous-mounts.ts';
import { isDataMount } from '../../model/volumes/data.ts';
import { findMountOver, findVersionFolder, identifyDatabase, isWithin } from '../../model/volumes/database-servers.ts';
import { isDisposablePath } from '../../model/volumes/disposable.ts';
import { atLastSize, type Keeper, type KeptVolume, mountKeptVolumes } from '../../model/volumes/kept.ts';
import { findPlace } from './database-risks.ts';

/** A service as it was before a write. One that has been removed has no id. */
export interface Former extends Keeper {
  readonly id?: string;
  /** Takes the place of the settings that the record of a removed service lacks. */
  readonly database?: Pick<Layout, 'folder'>;
}

/** A place that a write leaves, before any node has said whether it has files. */
export interface LeftPlace extends Pick<LeftData, 'current' | 'path' | 'next' | 'movedFrom' | 'filledBy'> {
  readonly former: Former;
  /** The spec that is written. */
  readonly spec: ServiceSpec;
  readonly slot: KeptVolume['slot'];
  /** Another service mounts the source, so its files stay in use. */
  readonly isHandedOver?: true;
  /** Only the files at `path` are left: a new mount covers that folder of `current`. */
  readonly isCovered?: true;
  /** `current` moves to the target of another mount that lay within it. */
  readonly replacesInner?: true;
}

/** What the container of one slot has. */
export interface Layout {
  /** Of two mounts at one target, the first is visible. */
  readonly mounts: readonly Mount[];
  /** Where a known database writes. */
  readonly folder: string | undefined;
  /** The same, or a folder below it, if the image's tag settles that. */
  readonly exactFolder: string | undefined;
  /**
   * Returns a text that is equal for two paths with the same files. Undefined: no mount is there.
   */
  locate(path: string): string | undefined;
}

/** Lists what an update of the service leaves. */
export function listLeftByUpdate(view: ClusterView, service: Former, spec: ServiceSpec): readonly LeftPlace[] {
  // Both sides get the old number of replicas. That number decides which slot has a kept volume, so
  // a scaling could otherwise look like the loss of one.
  return compareLayouts(view, service, { ...service, spec: { ...spec, Mode: service.spec.Mode } });
}

/**
 * Lists the places of `former` that `successor` does not find, slot by slot. `view` tells which
 * other services have them.
 */
export function compareLayouts(view: ClusterView, former: Former, successor: Keeper): readonly LeftPlace[] {
  const { spec } = successor;
  if (!ownLabels.sticky.read(spec.Labels)) return [];
  const { keptVolumes = [] } = former;
  // The second slot stands for all later ones that keep no volume.
  const first = replicasOf(atLastSize(former)) > 1 ? [1, 2] : [1];
  const found = [...new Set([...first, ...keptVolumes.map(({ slot }) => slot)])].flatMap((slot) => {
    const [was, now] = [readLayout(view, former, slot), readLayout(view, successor, slot)];
    return was.mounts.filter(isDataMount).flatMap((current) =>
      listLostPaths(current, was, now).map((lost): LeftPlace => {
        const next = findMountOver(now.mounts, lost.path);
        const filledBy = keptVolumes.find(({ name }) => name === current.Source)?.filledBy;
        const mayPassOn = next === undefined && (was.folder === undefined || !isWithin(was.folder, current.Target));
        return {
          ...{ former, spec, slot, current, ...lost },
          ...defined({ next, filledBy: next && isWithin(next.Target, current.Target) ? undefined : filledBy }),
          ...(mayPassOn && isMounted(view, current, [spec.Name, former.spec.Name]) && { isHandedOver: true }),
        };
      }),
    );
  });
  return [...new Map(found.map((one) => [`${one.path} ${one.current.Source}`, one])).values()];
}

export function readLayout(view: ClusterView, keeper: Former, slot: KeptVolume['slot']): Layout {
  const { spec } = keeper;
  const { ContainerSpec: container } = mountKeptVolumes(keeper, slot, spec.TaskTemplate);
  const uploads = listUploads(container).map((Target): Mount => ({ Type: 'files', Target }));
  const mounts = [...uploads, ...(container.Mounts ?? []).toReversed()];
  const locate = (path: string): string | undefined => {
    const mount = findMountOver(mounts, path);
    if (!mount?.Source) return mount && '';
    return findPlace(view, { id: '', spec }, mount, path).key.replaceAll(slotTemplate, String(slot));
  };
  const folder = (keeper.database ?? identifyDatabase(container, spec.Labels))?.folder;
  return { mounts, folder, exactFolder: folder && findVersionFolder(container.Image, folder), locate };
}

export const slotTemplate = /\{\{ *\.Task\.Slot *\}\}/g;

type LostPath = Pick<LeftPlace, 'path' | 'movedFrom' | 'isCovered' | 'replacesInner'>;

/** Lists the paths of the new container that should lead to files of `current`, and do not. */
function listLostPaths(current: Mount, was: Layout, now: Layout): readonly LostPath[] {
  const isInCurrent = (path: string): boolean => findMountOver(was.mounts, path) === current;
  if (!isInCurrent(current.Target)) return [];
  const files = was.locate(current.Target);
  const found = now.locate(current.Target);
  if (was.folder !== undefined && now.folder !== undefined && isInCurrent(was.folder)) {
    // A tag such as `latest` may be any version, so it is compared with the folder of all versions.
    const [from, to] =
      was.exactFolder && now.exactFolder ? [was.exactFolder, now.exactFolder] : [was.folder, now.folder];
    if (was.locate(from) !== now.locate(to))
      return [isSamePath(from, to) ? { path: now.folder } : { path: to, movedFrom: from }];
    // The database has followed its files to another path.
    if (found !== files) return [];
  }
  const coversFolder = ({ Target }: Mount): boolean => isWithin(Target, current.Target) && isInCurrent(Target);
  const below = now.mounts
    .filter((one) => mayHoldData(one) && coversFolder(one))
    .filter(({ Target }) => now.locate(Target) !== was.locate(Target));
  if (found === files) return below.map(({ Target }) => ({ path: Target, isCovered: true }));
  // A volume may move from `/data` to `/srv`, since the program may be told to look there. But it
  // may not if the program would then find other files at or below `/data`.
  const moved = found === undefined ? now.mounts.filter(({ Target }) => now.locate(Target) === files) : [];
  if (moved.length === 0) return [{ path: current.Target }];
  const [inside] = [...below, ...moved.filter(({ Target }) => isWithin(Target, current.Target))];
  return inside === undefined ? [] : [{ path: inside.Target, ...(!coversFolder(inside) && { replacesInner: true }) }];
}

/**
 * Whether the mount has data, or gets some at the first write, as an anonymous volume does. A tmpfs
 * or a read-only mount hides files on purpose.
 */
function mayHoldData(mount: Mount): boolean {
  const isAnonymous = mount.Type === 'volume' && !mount.Source && mount.ReadOnly !== true;
  return isAnonymous ? !isDisposablePath(mount.Target) : isDataMount(mount);
}

/** Whether a service has the volume or bind, apart from those that `except` names. */
export function isMounted(view: ClusterView, { Type, Source = '' }: Mount, except: readonly string[]): boolean {
  const hasBind = ({ TaskTemplate }: ServiceSpec) =>
    TaskTemplate.ContainerSpec.Mounts?.some((one) => one.Source === Source);
  const users = Type === 'volume' ? view.servicesUsingVolume(Source) : view.list('service');
  return [...users].some(({ spec }) => !except.includes(spec.Name) && (Type === 'volume' || hasBind(spec)));
}

/** Makes the pattern of the names that a source with templates stands for. It captures the slot. */
export function compileSource(source: string): RegExp {
  const parts = source.split(/(\{\{.*?\}\})/).filter(Boolean);
  // Several wildcards could take exponential time, so one spans the first template to the last.
  const [first, last] = [parts.findIndex(isTemplate), parts.findLastIndex(isTemplate)];
  if (first < 0) return new RegExp(`^${RegExp.escape(source)}$`);
  const [start, end] = [parts.slice(0, first), parts.slice(last + 1)].map((text) => RegExp.escape(text.join('')));
  const isSlot = first === last && parts[first]?.replace(slotTemplate, '') === '';
  return new RegExp(`^${start}${isSlot ? '(\\d+)' : '.+'}${end}$`);
}

function isTemplate(part: string): boolean {
  return part.startsWith('{{');
}
