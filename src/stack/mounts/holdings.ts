/** What each target of a service holds now, against what it will hold. Pure. */

import { defined } from '../../lib/defined.ts';
import { volumeBackupLabel } from '../../model/backup-settings.ts';
import { isPacked } from '../../model/packed-files.ts';
import { stackLabel } from '../../model/service-labels.ts';
import type { Mount, ServiceSpec } from '../../model/spec.ts';
import { hasSameImage } from '../../model/twin.ts';
import { oneNodeLabel } from '../../model/volume.ts';
import type { ServicePlan } from '../convert.ts';
import type { StackFile } from '../document.ts';
import { cleanTarget, scopedName } from '../names.ts';
import { type ClusterFacts, holdersOf, mountsOfSpec, yamlText } from './choose.ts';

/** An upload has the type `files`, and the name of its secret as the source. */
export interface Holding extends Omit<Mount, 'Type'> {
  readonly Type: string;
}

export interface Succession {
  readonly key: string;
  readonly now: Holding;
  readonly next: Holding;
}

/** The targets that have files now, and get another source or a new upload. */
export function successions(services: readonly ServicePlan[], cluster: ClusterFacts): readonly Succession[] {
  return services.flatMap(({ key, spec }) => {
    const held = findEarlier(spec, cluster)
      .flatMap(listVisible)
      .filter((one) => mayHaveFiles(one, cluster));
    return listVisible(spec).flatMap((next) => {
      const there = held.filter(({ Target }) => Target === next.Target);
      const now = there.find(({ Source }) => Source === next.Source) ?? there[0] ?? uploadOf(next, cluster);
      return now === undefined || isKept(now, next) ? [] : { key, now, next };
    });
  });
}

export interface Uncovering extends Succession {
  readonly service: string;
  /** All that `service` mounts at this place beside `next`, with the targets as it has them. */
  readonly others: readonly Holding[];
}

/**
 * Finds the mounts that another one has covered so far. Earlier releases merged `/data/` and
 * `/data` into two mounts, so the data may be in the one that the user has overridden.
 */
export function findUncovered(services: readonly ServicePlan[], cluster: ClusterFacts): readonly Uncovering[] {
  return services.flatMap(({ key, spec }) =>
    findEarlier(spec, cluster).flatMap((earlier) =>
      listVisible(spec).flatMap((next) => {
        const there = holdingsOf(earlier).filter(({ Target }) => cleanTarget(Target) === next.Target);
        const others = there.filter((one) => !hasSameFiles(one, next));
        const top = there.at(-1);
        if (top === undefined || !others.includes(top) || others.length === there.length) return [];
        return { key, service: earlier.Name, now: { ...top, Target: next.Target }, next, others };
      }),
    ),
  );
}

function hasSameFiles(one: Holding, other: Holding): boolean {
  const idOf = ({ Type, Source = '', VolumeOptions }: Holding) => [Type, Source, VolumeOptions?.Subpath].join('\0');
  return idOf(one) === idOf(other);
}

/** A new service may be one that was renamed. */
function findEarlier(spec: ServiceSpec, { services, strays }: ClusterFacts): readonly ServiceSpec[] {
  const running = services.get(spec.Name);
  return running === undefined ? strays.filter((stray) => hasSameImage(stray, spec)) : [running];
}

/** Lists what a task sees: the last mount at each place. */
function listVisible(spec: ServiceSpec): readonly Holding[] {
  const all = holdingsOf(spec).map((one) => ({ ...one, Target: cleanTarget(one.Target) }));
  return [...new Map(all.map((one) => [one.Target, one])).values()];
}

/** In the order in which a node mounts them. */
function holdingsOf(spec: ServiceSpec): readonly Holding[] {
  const uploads = (spec.TaskTemplate.ContainerSpec.Secrets ?? []).filter(({ File }) => isPacked(File));
  return [
    ...mountsOfSpec(spec),
    ...uploads.map(({ File, SecretName }) => ({ Type: 'files', Source: SecretName, Target: File?.Name ?? '' })),
  ];
}

/** What the same path has sent to any other target. */
function uploadOf({ Source }: Holding, { services }: ClusterFacts): Holding | undefined {
  return [...services.values()].flatMap(holdingsOf).find((one) => one.Type === 'files' && one.Source === Source);
}

/** A node's path is the user's to fill, whichever it is. */
function isKept(now: Holding, next: Holding): boolean {
  return now.Type === next.Type && (now.Type === 'bind' || (now.Type === 'volume' && now.Source === next.Source));
}

export function mayHaveFiles({ Type, Source }: Holding, cluster: ClusterFacts): boolean {
  if (!Source) return false;
  if (Type === 'bind')
    return holdersOf(Source, cluster).length > 0 || cluster.nodes.some(({ State }) => State !== 'answered');
  return Type === 'files' || Type === 'volume';
}

/** Uploads and what a service only reads from its node are not its data. */
export function isData({ Type, ReadOnly }: Holding): boolean {
  return Type === 'volume' || (Type === 'bind' && ReadOnly !== true);
}

export function holdingText({ Type, Source }: Holding): string {
  if (Type === 'files') return 'uploaded files';
  if (!Source) return Type === 'volume' ? 'an anonymous volume' : `a ${Type}`;
  return Type === 'bind' ? `the node's ${Source}` : `volume "${Source}"`;
}

/** The mount that gives `now` again, and the declaration that it needs, after a line break. */
export function lineToKeep({ key, now }: Succession, stack: string, { volumes }: StackFile): string {
  const { Type, Source = '', Target, ReadOnly, VolumeOptions } = now;
  const declared = Object.keys(volumes).find((one) => scopedName(stack, one, volumes[one]) === Source);
  const source = Type === 'bind' ? Source : (declared ?? Source.replace(/[^\w.-]+/g, '-'));
  const more = [
    ...(ReadOnly === true ? [', read_only: true'] : []),
    ...(VolumeOptions?.Subpath ? [`, volume: { subpath: ${yamlText(VolumeOptions.Subpath)} }`] : []),
  ];
  const line = `{ type: ${Type}, source: ${yamlText(source)}, target: ${yamlText(Target)}${more.join('')} }`;
  const needs =
    Type === 'volume' && declared === undefined
      ? `, with this under the top-level volumes: ${source}: ${entryOf(now)}`
      : '';
  return `\n    - ${line}  # ${key} keeps its files${needs}`;
}

function entryOf({ Source = '', VolumeOptions: { Labels, DriverConfig } = {} }: Holding): string {
  const keys = defined({
    external: Labels?.[stackLabel] === undefined || undefined,
    'x-one-node': Labels?.[oneNodeLabel.name],
    'x-backup': Labels?.[volumeBackupLabel.name],
    driver: DriverConfig?.Name,
    driver_opts: DriverConfig?.Options && JSON.stringify(DriverConfig.Options),
  });
  return `{ ${[`name: ${yamlText(Source)}`, ...Object.entries(keys).map((pair) => pair.join(': '))].join(', ')} }`;
}
