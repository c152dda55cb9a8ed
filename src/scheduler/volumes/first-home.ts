/** Chooses the node on which a task's volumes begin, with their other consumers in mind. Pure. */

import { listed } from '../../lib/listed.ts';
import { replicasOf } from '../../model/defaults.ts';
import type { Task } from '../../model/objects.ts';
import { stackLabel } from '../../model/services/labels.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { claimSlotsMax } from '../../model/volumes/claim.ts';
import { deployStepMs } from '../../releases/order.ts';
import { isPerSlot, writesTo } from '../../tasks/mounts.ts';
import { isGlobal } from '../../tasks/slot.ts';
import { isLive, isOnNode } from '../../tasks/task.ts';
import type { VolumeCopy } from '../../volumes/claims.ts';
import { hasFiles, listCopies } from '../../volumes/claims.ts';
import type { VolumeConsumer } from '../../volumes/consumers.ts';
import { isPinnedApart, listSharers, mayLiveOn } from '../../volumes/consumers.ts';
import { isWrittenOnEachNode } from '../../volumes/home.ts';
import { isOneNode } from '../../volumes/ownership.ts';
import { ClusterIndex } from '../cluster-index.ts';
import type { NodeInfo } from '../node-info.ts';
import { placeAt, refusalAt } from '../schedule.ts';
import type { PlacementRequest, VolumePlacement, VolumeWait } from './placement.ts';
import { forever } from './placement.ts';

/**
 * Narrows the nodes for a task whose volumes start empty. `left` has the copies that the task gives
 * up.
 */
export function placeNewVolumes(request: PlacementRequest, left: readonly VolumeCopy[]): VolumePlacement {
  const { view, index, now, task, consumer, planned } = request;
  const until =
    request.isFinal === true
      ? Math.max(estimateDeployEnd(view, consumer.spec, now), estimateWritersArrival(request))
      : 0;
  // Other consumers are about to come, and the choice is hard to undo.
  if (until > now) return { wait: { err: '', until, waitsFor: { code: 'dependency' } } };
  const wait = consumer.own.map((volume) => waitForWriter(request, volume)).find(Boolean);
  if (wait !== undefined) return { wait };

  const { colocated, volumes } = findColocated(view, consumer);
  const copies = volumes.flatMap((volume) => listCopies(view, volume));
  const writers = listWritingTasks(request).filter(isOnNode);
  // Nobody else has a stake in these volumes, so the scheduler chooses as for any task.
  if (colocated.length + copies.length + writers.length === 0 && !volumes.some((name) => isOneNode(view, task, name)))
    return {};
  const isLeft = ({ node }: VolumeCopy) => left.some((copy) => copy.node.id === node.id);
  const claimed = copies.filter((copy) => copy.claim !== undefined && !isLeft(copy));
  const isOn = (list: readonly VolumeCopy[]) => (info: NodeInfo) => list.some(({ node }) => node.id === info.node.id);
  // Each preference narrows the choice, unless no node would be left.
  const preferences: readonly ((info: NodeInfo) => boolean)[] = [
    (info) => refusalAt(info, task) === undefined,
    ({ node }) => volumes.some((volume) => planned?.get(volume) === node.id),
    ({ node }) => writers.some(({ nodeId }) => nodeId === node.id),
    isOn(claimed),
    isOn(copies.filter((copy) => consumer.own.includes(copy.volume) && hasFiles(view, copy))),
    ...colocated.map((other) => (info: NodeInfo) => mayLiveOn(other, info.node)),
    (info) =>
      fitsAll(
        index,
        info,
        [consumer, ...colocated].flatMap((one) => imagineTasks(view, one)),
      ),
  ];
  const among = preferences.reduce((infos, preference) => {
    const preferred = infos.filter(preference);
    return preferred.length > 0 ? preferred : infos;
  }, index.infos());
  return { among };
}

/**
 * Returns until when the stack's deploy may write a further service, which may name the same
 * volume. Returns 0 if the deploy has ended.
 */
function estimateDeployEnd(view: ClusterView, { Labels: labels }: ServiceSpec, now: number): number {
  const stack = labels[stackLabel];
  if (stack === undefined) return 0;
  const [last] = [...view.list('service')]
    .flatMap(({ spec, deployed }) => (spec.Labels[stackLabel] === stack && deployed) || [])
    .sort((one, other) => other.Number - one.Number || other.Step - one.Step);
  return last === undefined || last.Next === '' || last.At > now ? 0 : last.At + deployStepMs;
}

/**
 * Lists the tasks of replicas that write what the consumer only reads. The consumer needs the node
 * of one of those tasks.
 */
function listWritingTasks({ view, consumer }: PlacementRequest): readonly Task[] {
  return consumer.own
    .filter((volume) => !writesTo(consumer.task, volume))
    .flatMap((volume) =>
      listSharers(view, consumer, volume).filter(({ task, own }) => writesTo(task, volume) && !own.includes(volume)),
    )
    .flatMap(({ task }) => [...view.tasksOfService(task.serviceId)].filter(isLive));
}

/**
 * Returns until when a reader lets its writers get their nodes first. The time is limited, since
 * the writers may wait for the reader.
 */
function estimateWritersArrival(request: PlacementRequest): number {
  const { view, consumer, task } = request;
  const reads = consumer.own.some(
    (volume) =>
      !writesTo(task, volume) && isWrittenOnEachNode(view, consumer, volume) && listCopies(view, volume).length === 0,
  );
  return reads && !listWritingTasks(request).some(isOnNode) ? task.meta.createdAt + deployStepMs : 0;
}

/** Makes a reader wait if it can reach no writer's node, since it would see an empty volume. */
function waitForWriter({ view, consumer }: PlacementRequest, volume: string): VolumeWait | undefined {
  if (writesTo(consumer.task, volume)) return undefined;
  const writers = listSharers(view, consumer, volume).filter(({ task }) => writesTo(task, volume));
  if (writers.length === 0) return undefined;
  const copies = listCopies(view, volume).filter((copy) => hasFiles(view, copy));
  // The reader can reach files that exist.
  if (copies.some(({ node }) => mayLiveOn(consumer, node))) return undefined;
  const mayCome = (writer: VolumeConsumer) =>
    (copies.length === 0 || writer.own.includes(volume) || isGlobal(writer)) &&
    !isPinnedApart(view, consumer, [writer]);
  // A writer may still join the reader.
  if (writers.some(mayCome)) return undefined;
  const names = listed(writers.map(({ spec }) => spec.Name));
  const err = `waiting for the files of volume "${volume}": it only reads them, and its constraints keep it from the nodes where ${names} writes them`;
  return { err, until: forever, waitsFor: { code: 'volume', volume } };
}

/**
 * Finds the owners that have to be on the consumer's node, also by way of others, and all their
 * volumes.
 */
function findColocated(
  view: ClusterView,
  consumer: VolumeConsumer,
): { colocated: readonly VolumeConsumer[]; volumes: readonly string[] } {
  const members = new Map([[consumer.spec.Name, consumer]]);
  const volumes = new Set<string>();
  // The loop also visits the members that it adds.
  for (const member of members.values()) {
    for (const volume of member.own.filter((name) => !volumes.has(name))) {
      volumes.add(volume);
      for (const other of listSharers(view, member, volume)) {
        if (!members.has(other.spec.Name) && other.own.includes(volume) && !isPinnedApart(view, other, [consumer]))
          members.set(other.spec.Name, other);
      }
    }
  }
  return { colocated: [...members.values()].slice(1), volumes: [...volumes] };
}

/** Imagines the tasks that the consumer's service would put beside its volumes. */
function imagineTasks(view: ClusterView, { task, spec, own }: VolumeConsumer): readonly Task[] {
  const isWhole = own.some((volume) => isOneNode(view, task, volume) && !isPerSlot(task, volume));
  const length = isWhole ? Math.min(Math.max(1, replicasOf(spec)), claimSlotsMax) : 1;
  return Array.from({ length }, (_, at) => ({ ...task, id: `${task.id}-beside-${at}` }));
}

function fitsAll(index: ClusterIndex, info: NodeInfo, tasks: readonly Task[]): boolean {
  const fits = tasks.every((task) => placeAt(info, task) === undefined);
  for (const { id } of tasks) index.release(info.node.id, id);
  return fits;
}
