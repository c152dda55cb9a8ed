/** The ways in which a service's spec puts the files in its volumes at risk. Pure. */

import { listed } from '../lib/listed.ts';
import type { Service } from '../model/objects.ts';
import { scaleToMax } from '../model/schedules/autoscale.ts';
import { isJobSpec } from '../model/services/job.ts';
import { ownLabels } from '../model/services/labels.ts';
import { findCommonVolume } from '../model/services/renamed.ts';
import type { ClusterView } from '../model/view.ts';
import { dataFolderOf } from '../model/volumes/data-folders.ts';
import { databaseOf } from '../model/volumes/database-servers.ts';
import { isNamedVolume, oneNodeLabel } from '../model/volumes/volume.ts';
import { followedBy } from '../tasks/neighbours.ts';
import { isGlobal } from '../tasks/slot.ts';
import {
  isOneNode,
  listLastingVolumes,
  listMounts,
  listOwnedVolumes,
  listTaskVolumes,
} from '../tasks/volumes/volumes.ts';
import { resolveBackupMode } from './backups.ts';
import { findRecordedCopy } from './claims.ts';
import type { VolumeConsumer } from './consumers.ts';
import { imagineConsumer, isPinnedApart, isWritingOwner, listSharers } from './consumers.ts';

/** Lists the warnings of a deploy that hold for as long as the service keeps its spec. */
export function listVolumeRisks(view: ClusterView, service: Service): readonly string[] {
  const { TaskTemplate } = service.spec;
  if (!TaskTemplate.ContainerSpec.Mounts?.some(isNamedVolume)) return [];
  const consumer = imagineConsumer(view, service);
  return [
    // A database stops first whatever its spec says.
    ...(dataFolderOf(service.spec) === undefined ? warnOfOrder(consumer) : []),
    ...listLastingVolumes(view, consumer.task).flatMap((volume) => [
      ...(needsOneFolder(view, consumer, volume) ? warnOfSplit(view, consumer, volume) : []),
      ...warnOfSecondServer(view, consumer, volume),
    ]),
  ];
}

/**
 * Whether the service would miss what it has written to the volume on another node. A global
 * service means each node to have its own files, and files that need no backup may go.
 */
function needsOneFolder(view: ClusterView, consumer: VolumeConsumer, volume: string): boolean {
  const mounts = listMounts(consumer.task, volume);
  if (mounts.every(({ ReadOnly }) => ReadOnly === true) || isOneNode(view, consumer.task, volume)) return false;
  const labels = mounts.map(({ VolumeOptions }) => VolumeOptions?.Labels);
  if (resolveBackupMode(view, volume, labels) === 'false') return false;
  return ![consumer, ...listSharers(view, consumer, volume)].some(isGlobal);
}

/** Warns of `start-first` for a service that writes to a volume. */
export function warnOfOrder({ spec, task }: VolumeConsumer): readonly string[] {
  if (![spec.UpdateConfig?.Order, spec.RollbackConfig?.Order].includes('start-first')) return [];
  const folder = dataFolderOf(spec);
  if (folder !== undefined) {
    return [
      `service ${spec.Name} stops first in spite of start-first: ${folder.target} is the data folder of ${folder.database.title}, and two servers on it would destroy the data`,
    ];
  }
  const written = listTaskVolumes(task, undefined).find(({ mount }) => mount.ReadOnly !== true);
  if (written === undefined) return [];
  return [
    `with start-first, the old and the new task of ${spec.Name} write to volume "${written.name}" at once: use stop-first unless the application bears that`,
  ];
}

/** Warns that each node has its own folder of the volume. */
export function warnOfSplit(view: ClusterView, consumer: VolumeConsumer, volume: string): readonly string[] {
  const sharers = listSharers(view, consumer, volume);
  const consumers = [consumer, ...sharers];
  const why =
    consumers.map((one) => explainSplit(view, one, volume, sharers.length > 0)).find(Boolean) ??
    explainSeparation(view, consumer, sharers, volume);
  if (why === undefined) return [];
  const proviso = consumers.some(isGlobal) ? ', which needs replicated services' : '';
  return [
    `volume "${volume}" of ${consumer.spec.Name} is a separate folder on each node, because ${why}. For one folder, set "x-one-node: true" on the volume (volume-label=${oneNodeLabel.name}=true in --mount)${proviso}`,
  ];
}

function explainSplit(
  view: ClusterView,
  { spec, task }: VolumeConsumer,
  volume: string,
  isShared: boolean,
): string | undefined {
  if (isGlobal({ spec })) return `${spec.Name} is global`;
  // A service that is the volume's only consumer, or that follows another service, gets what its
  // owner asked for.
  if (!ownLabels.sticky.read(spec.Labels))
    return isShared && followedBy(spec).length === 0 ? `${spec.Name} has x-sticky: false` : undefined;
  if (!listOwnedVolumes(view, task, spec).includes(volume)) return `${spec.Name} has several replicas`;
  if (listOwnedVolumes(view, task, scaleToMax(spec)).includes(volume)) return undefined;
  return `autoscaling can give ${spec.Name} several replicas, which do not wait for their data`;
}

function explainSeparation(
  view: ClusterView,
  consumer: VolumeConsumer,
  sharers: readonly VolumeConsumer[],
  volume: string,
): string | undefined {
  const writers = isWritingOwner(consumer, volume) ? sharers.filter((other) => isWritingOwner(other, volume)) : [];
  const apart = isPinnedApart(view, consumer, writers)
    ? writers
    : writers.filter((other) => isPinnedApart(view, consumer, [other]));
  // Writers that already share a copy keep it, and wait.
  const nodeOf = (one: VolumeConsumer) => findRecordedCopy(view, one, volume)?.node.id;
  const names = apart
    .filter((other) => nodeOf(consumer) === undefined || nodeOf(other) !== nodeOf(consumer))
    .map(({ spec }) => spec.Name);
  return names.length === 0 ? undefined : `its constraints keep it apart from ${listed(names)}`;
}

/**
 * Warns of a second server on the same files. Docker's client and `service create` cannot say that
 * a service is renamed.
 */
export function warnOfSecondServer(view: ClusterView, consumer: VolumeConsumer, volume: string): readonly string[] {
  const isServer = ({ spec }: VolumeConsumer): boolean =>
    !isJobSpec(spec) && databaseOf(spec) !== undefined && dataFolderOf(spec) !== undefined;
  if (!isServer(consumer)) return [];
  return listSharers(view, consumer, volume)
    .filter(
      (other) =>
        isServer(other) &&
        findCommonVolume(consumer.spec, other.spec) !== undefined &&
        !isPinnedApart(view, consumer, [other]),
    )
    .map(
      ({ spec: { Name } }) =>
        `service ${Name} runs the same image on volume "${volume}", and two database servers on one folder destroy it: if ${consumer.spec.Name} replaces it, run "tscluster service rm ${Name}"`,
    );
}
