/**
 * A backup pauses one task at a time, so the volumes of a stack are not of one moment. Their order
 * limits the harm, and a restore tells of it. Pure.
 */

import { compareStrings } from '../lib/compare.ts';
import { listed } from '../lib/listed.ts';
import type { SavedClaim } from '../model/backups/backup.ts';
import type { Node } from '../model/objects.ts';
import { imageIn } from '../model/releases/image-pin.ts';
import { stackLabel } from '../model/services/labels.ts';
import type { ClusterView } from '../model/view.ts';
import { dataFolderOf, findImageFolder } from '../model/volumes/data-folders.ts';
import { listGroupsToSave, listRestoredOwners } from './backups.ts';
import { listClaimedCopies, listOwners } from './claims.ts';
import type { VolumeConsumer } from './consumers.ts';

/** Volumes of one node that are saved under one pause. */
export interface SaveGroup {
  readonly node: Node;
  readonly names: readonly string[];
}

/**
 * Lists the groups of all nodes stack by stack, so that little time lies between those of one
 * application. Databases come first: a file that no row names harms less than a missing one.
 */
export function orderGroupsToSave(view: ClusterView): readonly SaveGroup[] {
  const ranked = [...view.list('node')].flatMap((node) => {
    const ownersByVolume = new Map(listClaimedCopies(view, node).map((copy) => [copy.volume, listOwners(view, copy)]));
    return listGroupsToSave(view, node).map((names) => {
      const owners = names.flatMap((name) => ownersByVolume.get(name) ?? []);
      return { group: { node, names }, stack: findStack(owners) ?? '', rank: owners.some(isDatabase) ? 0 : 1 };
    });
  });
  return ranked
    .sort((one, other) => compareStrings(one.stack, other.stack) || one.rank - other.rank)
    .map(({ group }) => group);
}

/**
 * Says that the restored files may not match those of the stack's other services. `restored` names
 * all volumes of the command, and those of one stack get the same text.
 */
export function describeMixedMoments(
  view: ClusterView,
  saved: SavedClaim,
  restored: readonly string[],
): string | undefined {
  const owners = listRestoredOwners(view, saved);
  const stack = findStack(owners);
  if (stack === undefined) return undefined;
  const records = [...view.list('backup')]
    .flatMap(({ folders }) => folders)
    .filter((record) => findStack(listRestoredOwners(view, record)) === stack);
  const isApart = ({ spec, own }: VolumeConsumer): boolean =>
    owners.every((owner) => owner.spec.Name !== spec.Name && !owner.own.some((name) => own.includes(name)));
  if (!records.some((record) => listRestoredOwners(view, record).some(isApart))) return undefined;
  const left = [...new Set(records.map(({ volume }) => volume))].filter((name) => !restored.includes(name)).sort();
  const rest = left.length === 0 ? '' : `, and this command does not restore ${listed(left)}`;
  return `the volumes of stack ${stack} are not of one moment, since a backup saves its services one after another${rest}: check afterwards that their data still agrees, such as a database and the files that it lists`;
}

function findStack(owners: readonly VolumeConsumer[]): string | undefined {
  return owners.flatMap(({ spec }) => spec.Labels[stackLabel] ?? [])[0];
}

/** A database is known by the folder that it writes, or by the name of its image. */
function isDatabase({ spec }: VolumeConsumer): boolean {
  const name = imageIn(spec)
    .replace(/^.*\//, '')
    .replace(/[:@].*/, '');
  return (dataFolderOf(spec.TaskTemplate) ?? findImageFolder(name)) !== undefined;
}
