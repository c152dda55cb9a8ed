/** The volumes of which each node has its own folder, although the spec does not say so. Pure. */

import { listed } from '../lib/listed.ts';
import type { Service } from '../model/objects.ts';
import { scaleToMax } from '../model/schedules/autoscale.ts';
import { ownLabels } from '../model/services/labels.ts';
import type { ClusterView } from '../model/view.ts';
import { oneNodeLabel } from '../model/volumes/volume.ts';
import { followedBy } from '../tasks/neighbours.ts';
import { isGlobal } from '../tasks/slot.ts';
import { acceptsSplit, isDeclaredDisposable, isTiedToFiles, type VolumeUser, writesData } from './checks/split.ts';
import { findRecordedCopy } from './claims.ts';
import type { VolumeConsumer } from './consumers.ts';
import { imagineConsumer, isPinnedApart, isWritingOwner, listSharers } from './consumers.ts';
import { isOneNode, listLastingVolumes, listOwnedVolumes } from './ownership.ts';

/** Lists the warnings of `warnOfSplit` that matter for as long as the service keeps its spec. */
export function listSplits(view: ClusterView, service: Service): readonly string[] {
  const { TaskTemplate } = service.spec;
  if (!TaskTemplate.ContainerSpec.Mounts?.some(({ Source }) => Source)) return [];
  const consumer = imagineConsumer(view, service);
  return listLastingVolumes(view, consumer.task)
    .filter((volume) => needsOneFolder(view, consumer, volume))
    .flatMap((volume) => warnOfSplit(view, consumer, volume));
}

/**
 * Whether the service would miss what it has written to the volume on another node. A global
 * service means each node to have its own files, and files that need no backup may go.
 */
function needsOneFolder(view: ClusterView, consumer: VolumeConsumer, volume: string): boolean {
  const consumers = [consumer, ...listSharers(view, consumer, volume)];
  if (!writesData(toUser(consumer), volume) || isOneNode(view, consumer.task, volume)) return false;
  return !consumers.some(isGlobal) && !isDeclaredDisposable(view, { name: volume, users: consumers.map(toUser) });
}

function toUser({ task, spec }: VolumeConsumer): VolumeUser {
  return { id: task.serviceId, spec };
}

/** Warns that each node has its own folder of the volume, unless that is meant. */
export function warnOfSplit(view: ClusterView, consumer: VolumeConsumer, volume: string): readonly string[] {
  const sharers = listSharers(view, consumer, volume);
  const consumers = [consumer, ...sharers];
  if (acceptsSplit(view, { name: volume, users: consumers.map(toUser) })) return [];
  const why =
    consumers.map((one) => explainSplit(view, one, volume, sharers.length > 0)).find(Boolean) ??
    explainSeparation(view, consumer, sharers, volume);
  if (why === undefined) return [];
  const proviso = consumers.some(isGlobal) ? ', which needs replicated services' : '';
  return [
    `volume "${volume}" of ${consumer.spec.Name} is a separate folder on each node, because ${why}. For one folder, set "x-one-node: true" on the volume (with any client, the service's label ${oneNodeLabel.name}=true)${proviso}`,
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
  if (!isShared && isTiedToFiles(view, spec, volume)) return undefined;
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
