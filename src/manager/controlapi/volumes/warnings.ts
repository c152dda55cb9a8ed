/** What a service's spec means for the files in its volumes. Pure. */

import { invalid } from '../../../lib/errors.ts';
import { listed } from '../../../lib/listed.ts';
import { isJobSpec } from '../../../model/services/job.ts';
import { ownLabels } from '../../../model/services/labels.ts';
import { twinVolume } from '../../../model/services/renamed.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import type { ClusterView } from '../../../model/view.ts';
import { dataFolderOf } from '../../../model/volumes/data-folders.ts';
import { oneNodeLabel } from '../../../model/volumes/volume.ts';
import { hostnameOf } from '../../../tasks/name.ts';
import { followedBy } from '../../../tasks/neighbours.ts';
import { isGlobal } from '../../../tasks/slot.ts';
import {
  isOneNode,
  listLastingVolumes,
  listMounts,
  listOwnedVolumes,
  listTaskVolumes,
  waitsForData,
} from '../../../tasks/volumes/volumes.ts';
import { findRecordedCopy, listCopies } from '../../../volumes/claims.ts';
import type { VolumeConsumer } from '../../../volumes/consumers.ts';
import { imagineConsumer, isPinnedApart, isWritingOwner, listSharers } from '../../../volumes/consumers.ts';
import { findHome } from '../../../volumes/home.ts';
/** Lists the warnings about a spec's volumes. `before` is the service's present spec, if any. */
export function listVolumeWarnings(view: ClusterView, spec: ServiceSpec, before?: ServiceSpec): string[] {
  return Object.values(groupVolumeWarnings(view, spec, before)).flat();
}

export function groupVolumeWarnings(
  view: ClusterView,
  spec: ServiceSpec,
  before?: ServiceSpec,
): Readonly<Record<string, readonly string[]>> {
  const consumer = imagineConsumer(view, { id: view.serviceByName(spec.Name)?.id ?? '', spec });
  const volumes = listLastingVolumes(view, consumer.task);
  return {
    [dataFolderOf(spec.TaskTemplate) === undefined ? 'two-writers' : 'stops-first']: warnOfOrder(consumer),
    [waitsForData(view, scaleToMax(spec)) ? 'tied' : 'untied']: announceTie(view, spec, before),
    split: volumes.flatMap((volume) =>
      isOneNode(view, consumer.task, volume) ? [] : warnOfSplit(view, consumer, volume),
    ),
    united: volumes.flatMap((volume) =>
      isOneNode(view, consumer.task, volume) ? warnOfUnion(view, consumer, volume) : [],
    ),
    'second-server': volumes.flatMap((volume) => warnOfSecondServer(view, consumer, volume)),
  };
}

function warnOfOrder({ spec, task }: VolumeConsumer): readonly string[] {
  if (![spec.UpdateConfig?.Order, spec.RollbackConfig?.Order].includes('start-first')) return [];
  const folder = dataFolderOf(spec.TaskTemplate);
  if (folder !== undefined) {
    return [
      `service ${spec.Name} stops first in spite of start-first: ${folder.target} is the data folder of ${folder.database}, and two servers on it would destroy the data`,
    ];
  }
  const written = listTaskVolumes(task, undefined).find(({ mount }) => mount.ReadOnly !== true);
  if (written === undefined) return [];
  return [
    `with start-first, the old and the new task of ${spec.Name} write to volume "${written.name}" at once: use stop-first unless the application bears that`,
  ];
}

/** Returns the spec at the most replicas that it can reach without another command. */
function scaleToMax(spec: ServiceSpec): ServiceSpec {
  const range = ownLabels.autoscale.read(spec.Labels);
  return range === undefined ? spec : { ...spec, Mode: { Replicated: { Replicas: range.max } } };
}

/** Says once that a service gets a volume that its tasks wait for, or that replicas end that. */
function announceTie(view: ClusterView, spec: ServiceSpec, before?: ServiceSpec): readonly string[] {
  const isTied = waitsForData(view, scaleToMax(spec));
  if (isTied === (before !== undefined && waitsForData(view, scaleToMax(before)))) return [];
  if (!isTied) {
    const ends = `with several replicas, the tasks of ${spec.Name} no longer wait for their data. A database needs one replica, or {{.Task.Slot}} in the volume's name`;
    return waitsForData(view, { ...spec, Mode: { Replicated: { Replicas: 1 } } }) ? [ends] : [];
  }
  return [
    `service ${spec.Name} has its own volume: while the volume's node is down, paused or full, its task waits. Draining the node moves the volume too`,
  ];
}

function warnOfSplit(view: ClusterView, consumer: VolumeConsumer, volume: string): readonly string[] {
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
  // Alone, or beside the service that it follows, it gets what its owner asked for.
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
  // Those that share a copy already keep it, and wait.
  const nodeOf = (one: VolumeConsumer) => findRecordedCopy(view, one, volume)?.node.id;
  const names = apart
    .filter((other) => nodeOf(consumer) === undefined || nodeOf(other) !== nodeOf(consumer))
    .map(({ spec }) => spec.Name);
  return names.length === 0 ? undefined : `its constraints keep it apart from ${listed(names)}`;
}

/** Warns that a volume which was split gets one copy, and that nothing merges the files. */
function warnOfUnion(view: ClusterView, consumer: VolumeConsumer, volume: string): readonly string[] {
  const home = findHome(view, consumer, volume);
  const others = listCopies(view, volume).filter(({ node, claim }) => claim !== undefined && node.id !== home?.node.id);
  if (home === undefined || others.length === 0) return [];
  const hosts = listed(others.map(({ node }) => hostnameOf(node)));
  return [
    `new tasks of ${consumer.spec.Name} use the folder of volume "${volume}" on node ${hostnameOf(home.node)}. The files on ${hosts} stay there and are not merged: "tscluster volume export --node" reads them`,
  ];
}

/**
 * Warns of a second server on the same files. Docker's client and `service create` cannot say that
 * a service is renamed.
 */
function warnOfSecondServer(view: ClusterView, consumer: VolumeConsumer, volume: string): readonly string[] {
  if (isJobSpec(consumer.spec) || dataFolderOf(consumer.spec.TaskTemplate) === undefined) return [];
  return listSharers(view, consumer, volume)
    .filter(
      (other) =>
        !isJobSpec(other.spec) &&
        twinVolume(consumer.spec, other.spec) !== undefined &&
        !isPinnedApart(view, consumer, [other]),
    )
    .map(
      ({ spec: { Name } }) =>
        `service ${Name} runs the same image on volume "${volume}", and two database servers on one folder destroy it: if ${consumer.spec.Name} replaces it, run "tscluster service rm ${Name}"`,
    );
}

/** Refuses a volume that is to have one copy, and cannot. Errors: `invalid`. */
export function checkOneNode(view: ClusterView, spec: ServiceSpec): void {
  const consumer = imagineConsumer(view, { id: '', spec });
  const lasting = listLastingVolumes(view, consumer.task);
  const localMounts = lasting.flatMap((name) => listMounts(consumer.task, name));
  for (const mount of spec.TaskTemplate.ContainerSpec.Mounts ?? []) {
    if (oneNodeLabel.parse(mount.VolumeOptions?.Labels) && !localMounts.includes(mount))
      throw invalid(
        `x-one-node needs a volume with a fixed name and without driver options, unlike that at ${mount.Target}: use a constraint instead`,
      );
  }
  for (const volume of lasting.filter((name) => isOneNode(view, consumer.task, name))) {
    const global = [consumer, ...listSharers(view, consumer, volume)].find(isGlobal);
    if (global !== undefined)
      throw invalid(
        `volume "${volume}" is on one node (x-one-node), so the global service ${global.spec.Name} cannot use it: make that service replicated, or use NFS`,
      );
  }
}
