/**
 * A backup pauses one task at a time, so the volumes of a running stack are not of one moment. The
 * order of saving limits the harm, and a restore warns of it. Pure.
 */

import { compareStrings } from '../../lib/compare.ts';
import { listed } from '../../lib/listed.ts';
import type { SavedClaim } from '../../model/backups/backup.ts';
import type { Node, Service } from '../../model/objects.ts';
import { stackLabel } from '../../model/services/labels.ts';
import { isStopped } from '../../model/services/stopped.ts';
import type { ClusterView } from '../../model/view.ts';
import { dataFolderOf } from '../../model/volumes/data-folders.ts';
import { databaseOf } from '../../model/volumes/database-servers.ts';
import { isOnNode } from '../../tasks/task.ts';
import { listClaimedCopies, listOwners } from '../claims.ts';
import type { VolumeConsumer } from '../consumers.ts';
import { listGroupsToSave, listRestoredOwners } from './backups.ts';

/** Volumes of one node that are saved under one pause. */
export interface SaveGroup {
  readonly node: Node;
  readonly names: readonly string[];
}

/**
 * Lists the groups of all nodes stack by stack, so that little time lies between the groups of one
 * application. Databases come first: a file that no row names does less harm than a row whose file
 * is missing.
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
 * Notes the stacks that are stopped now, and returns a function that lists those which have stayed
 * so. What a run saves of such a stack between the two calls is of one moment.
 */
export function watchStoppedStacks(view: ClusterView): () => readonly string[] {
  const before = readStoppedStacks(view);
  return () =>
    [...readStoppedStacks(view)].flatMap(([stack, versions]) => (before.get(stack) === versions ? stack : []));
}

/** Maps each stack in which nothing runs to a text that changes with any start of its services. */
function readStoppedStacks(view: ClusterView): ReadonlyMap<string, string> {
  const rests = (service: Service) => isStopped(service) && ![...view.tasksOfService(service.id)].some(isOnNode);
  const listVersions = (services: readonly Service[]) => services.map(({ id, specVersion }) => `${id} ${specVersion}`);
  return new Map(
    [...Map.groupBy([...view.list('service')], ({ spec }) => spec.Labels[stackLabel] ?? '')]
      .filter(([stack, services]) => stack !== '' && services.every(rests))
      .map(([stack, services]) => [stack, listVersions(services).sort().join()]),
  );
}

/** What one command restores. */
interface RestoredVolumes {
  /** The backup of the volume in question. */
  readonly run: {
    readonly id: string;
    readonly stoppedStacks: readonly string[];
    readonly volumes: readonly SavedClaim[];
  };
  /** The volumes that the command takes from that backup. */
  readonly along: readonly string[];
  /** The volumes that the command takes from any backup. */
  readonly restored: readonly string[];
}

/**
 * Says that the restored files may not match those of the stack's other services. The volumes of
 * one stack and backup get the same text.
 */
export function describeMixedMoments(
  view: ClusterView,
  saved: SavedClaim,
  { run, along, restored }: RestoredVolumes,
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
  const names = [...new Set(records.map(({ volume }) => volume))].sort();
  if (run.stoppedStacks.includes(stack) && names.every((name) => run.volumes.some(({ volume }) => volume === name))) {
    const others = names.filter((name) => !along.includes(name));
    if (others.length === 0) return undefined;
    return `stack ${stack} was stopped during this backup, so its volumes match if all of them come from it: unless you have done so, also restore ${listed(others)} with --at ${run.id}`;
  }
  const left = names.filter((name) => !restored.includes(name));
  const rest = left.length === 0 ? '' : `, and this command does not restore ${listed(left)}`;
  return `the volumes of stack ${stack} may not be of one moment, since a backup saves its services one after another${rest}: check afterwards that their data still agrees, such as a database and the files that it lists`;
}

function findStack(owners: readonly VolumeConsumer[]): string | undefined {
  return owners.flatMap(({ spec }) => spec.Labels[stackLabel] ?? [])[0];
}

/** Whether the consumer is a database's server, or writes to a database's folder. */
function isDatabase({ spec }: VolumeConsumer): boolean {
  return (databaseOf(spec) ?? dataFolderOf(spec)) !== undefined;
}
