/** Finds the volumes and node paths whose files a deploy would take from a service. Pure. */

import { sameSpec } from '../../model/equal.ts';
import type { ApiVolume, ApiVolumeOnNode } from '../../model/messages/api-types.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import { databaseAt } from '../../model/volumes/database-servers.ts';
import type { ServicePlan } from '../convert.ts';
import { findEarlierSpecs, isData, listVisible, type MountedSource } from './changes.ts';
import { type ClusterFacts, mountsOfSpec } from './choose.ts';

/** A mount that a service gives up. */
export interface LeftMount {
  /** The service's key in the stack file. */
  readonly key: string;
  readonly current: MountedSource;
  /** Absent: the target gets no mount. */
  readonly next?: MountedSource;
}

/**
 * Lists the mounts of data that the deploy replaces or removes. `stack.orphans` are the services
 * that it prunes, one of which a new service may be under another name.
 */
export function listLeftMounts(
  services: readonly ServicePlan[],
  stack: Pick<ClusterFacts, 'services' | 'orphans'>,
): readonly LeftMount[] {
  const mounted = new Set(services.flatMap(({ spec }) => mountsOfSpec(spec).map(({ Source }) => Source)));
  return services.flatMap(({ key, spec }) => {
    const before = findEarlierSpecs(spec, stack).flatMap(listVisible);
    return before
      .filter((one) => one.Source && isData(one))
      .flatMap((current): LeftMount | [] => {
        const next = listVisible(spec).find(({ Target }) => Target === current.Target);
        if (next === undefined)
          return stack.services.has(spec.Name) && !mounted.has(current.Source) && isOwnData(current)
            ? { key, current }
            : [];
        return before.some((one) => one.Target === next.Target && isSamePlace(one, next)) ? [] : { key, current, next };
      });
  });
}

/**
 * Whether the service keeps what it writes there. Many binds are the host's sockets and devices.
 */
function isOwnData({ Type, Target, ReadOnly }: MountedSource): boolean {
  return ReadOnly !== true && (Type === 'volume' || databaseAt(Target) !== undefined);
}

/**
 * Whether both lead to the same files. The name of a network share or a bound device is only a
 * label.
 */
function isSamePlace(one: MountedSource, other: MountedSource): boolean {
  const deviceOf = ({ VolumeOptions }: MountedSource) => {
    const { Name, Options = {} } = VolumeOptions?.DriverConfig ?? {};
    return (Name || 'local') === 'local' && Options['device'] ? [Options['device'], Options['o'] ?? ''] : undefined;
  };
  const device = deviceOf(one);
  return (
    one.Type === other.Type &&
    (one.Source === other.Source || (device !== undefined && sameSpec(device, deviceOf(other))))
  );
}

/** Lists the named volumes that the service writes. */
export function listWrittenVolumes(spec: ServiceSpec): readonly MountedSource[] {
  return listVisible(spec).filter((one) => one.Type === 'volume' && one.Source && isOwnData(one));
}

/**
 * Lists the volumes that a new service used before it was removed, as by `stack rm`, if it would
 * now start on a volume that no node has. Nodes do not record the target, so each such volume of
 * the service gives one result. `inUse` are the specs whose volumes are not left behind.
 */
export function listFormerMounts(
  { key, spec }: ServicePlan,
  volumes: readonly ApiVolume[],
  inUse: readonly ServiceSpec[],
): readonly LeftMount[] {
  const fresh = listWrittenVolumes(spec).filter((mount) => findVolumes(mount, volumes).length === 0);
  const mounted = new Set(inUse.flatMap(mountsOfSpec).flatMap((mount) => findVolumes(mount, volumes)));
  return volumes.flatMap((volume) => {
    const users = listCopies(volume).flatMap(({ LastUsedBy = [] }) => LastUsedBy);
    const slot = users.find((user) => user.startsWith(`${spec.Name}.`))?.slice(spec.Name.length + 1);
    if (slot === undefined || mounted.has(volume)) return [];
    const { Name, Labels, Driver = 'local', Options } = volume;
    const isRemote = Driver !== 'local' || Object.keys(Options ?? {}).length > 0;
    const VolumeOptions = {
      Labels: Labels ?? {},
      ...(isRemote && { DriverConfig: { Name: Driver, Options: Options ?? {} } }),
    };
    return fresh.flatMap((next) => {
      const Source = next.Source?.includes('.Task.Slot') ? withSlotTemplate(Name, Number(slot)) : Name;
      const current = { Type: 'volume', Source, Target: next.Target, VolumeOptions };
      return isSamePlace(current, next) ? [] : { key, current, next };
    });
  });
}

/** Turns the name of one slot's volume into the name for all slots. */
function withSlotTemplate(name: string, slot: number): string {
  return name.replace(new RegExp(`(?<!\\d)${slot}(?=\\D*$)`), '{{.Task.Slot}}');
}

/** Finds the volumes on nodes that a mount stands for. A name with a template has several. */
export function findVolumes({ Type, Source }: MountedSource, volumes: readonly ApiVolume[]): readonly ApiVolume[] {
  if (Type !== 'volume' || !Source) return [];
  const parts = Source.split(/(\{\{.*?\}\})/).map((part) => {
    if (!part.startsWith('{{')) return RegExp.escape(part);
    return /^\{\{ *\.Task\.Slot *\}\}$/.test(part) ? '\\d+' : '.+';
  });
  const pattern = new RegExp(`^${parts.join('')}$`);
  return volumes.filter((volume) => pattern.test(volume.Name) && listCopies(volume).length > 0);
}

/** Whether a node has files in the volume. A node that does not say so may have some. */
export function hasFiles(volume: ApiVolume): boolean {
  return listCopies(volume).some(({ IsEmpty }) => IsEmpty !== true);
}

/** Lists the copies that a task could use: none that a move has left, or that a node has lost. */
function listCopies({ Status }: ApiVolume): readonly ApiVolumeOnNode[] {
  return (Status?.Nodes ?? []).filter(({ Mark, Claim }) => Mark === undefined && Claim?.State !== 'missing');
}
