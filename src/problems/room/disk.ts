/** What fills a node's disk, and the commands that would free it. Pure. */

import { danglingImages } from '../../images/cluster-images.ts';
import { offerImageRemoval } from '../../images/unneeded.ts';
import { joinWithAnd } from '../../lib/listed.ts';
import { humanSize } from '../../lib/text.ts';
import { type FullDisk, type NetworkProblem, reportsOf, type VolumeSize } from '../../model/node.ts';
import type { Node, Task } from '../../model/objects.ts';
import { type Advice, addAdvice, isSafeWay, offerCommand } from '../../model/problem-text.ts';
import type { ClusterView } from '../../model/view.ts';
import { adviseLoss, isReady, offerDeletion, offerVolumeMove, prepareAdvice } from '../../scheduler/index.ts';
import { hostnameOf } from '../../tasks/name.ts';
import { isOnNode } from '../../tasks/task.ts';
import { getCopy, hasFiles, listConsumers, listRelatives, type VolumeCopy } from '../../volumes/claims.ts';
import { mayLiveOn } from '../../volumes/consumers.ts';
import { listOperations } from '../../volumes/operations.ts';
import { compareCopies } from '../../volumes/order.ts';
import type { ClusterFacts, Found } from '../facts.ts';

type Moment = Pick<ClusterFacts, 'view' | 'now'>;

/** The most nodes that are tried as a volume's target, since each try plans a move. */
const targetsMax = 5;
const runbook = '"A disk is full" in the runbook';

/** Adds advice to the problem `found`, if its report is of a disk that lacks room. */
export function adviseOnDisk(moment: Moment, node: Node, { disk, kind }: NetworkProblem, found: Found): Found {
  const isTold = (other: NetworkProblem): boolean => other.kind === 'disk' && other.disk?.path === disk?.path;
  // The advice comes once for each disk.
  if (disk === undefined || (kind !== 'disk' && reportsOf(node).some(isTold))) return found;
  // A limited access must not learn of the volumes of other stacks, which would look unused to it.
  if (moment.view.whole !== undefined) return found;
  const { text } = found;
  const { volumes = [], hasImages } = disk;
  const largest = volumes.length === 1 ? 'its largest volume is' : 'its largest volumes are';
  const told = addAdvice(volumes.length === 0 ? text : `${text}; ${largest} ${joinWithAnd(volumes.map(formatSize))}`, [
    ...volumes.flatMap(({ name }) => adviseOnVolume(moment, getCopy(moment.view, node, name))),
    ...adviseOnImages(moment, node, disk, kind === 'disk'),
    `for ${hasImages ? 'files inside containers, and other files' : 'other files'}, see ${runbook}`,
  ]);
  return { ...found, ...told, remedy: told.outline.ways.find(isSafeWay)?.steps ?? [] };
}

function formatSize({ name, bytes }: VolumeSize): string {
  return `${name} (${bytes === undefined ? 'too many files to measure' : humanSize(bytes)})`;
}

/**
 * Offers to remove images. A node that is short of room removes the unneeded ones by itself, which
 * leaves only recent builds to a prune.
 */
function adviseOnImages({ view, now }: Moment, node: Node, disk: FullDisk, isShort: boolean): readonly Advice[] {
  if (!disk.hasImages) return [];
  const hasBuilds = node.role === 'manager';
  const isPrunable = !isShort || (hasBuilds && danglingImages(view, now).length > 0);
  const removal = hasBuilds ? offerImageRemoval(view, now) : undefined;
  return [
    ...(isPrunable ? [offerCommand('to remove unneeded images', 'tscluster image prune --force')] : []),
    ...(removal === undefined ? [] : [{ text: `${removal.text}: "${removal.steps[0]?.run}"`, ways: [removal] }]),
  ];
}

function adviseOnVolume({ view, now }: Moment, copy: VolumeCopy): readonly Advice[] {
  const { volume, node } = copy;
  if (listOperations(view, volume).length > 0) return [];
  if (isLeftByMove(view, copy))
    return adviseLoss(`${volume} has moved, so to delete its old copy`, offerDeletion(view, copy));
  if (!isNeeded(view, copy))
    return adviseLoss(`no service uses ${volume} there, so if you no longer need its files`, offerDeletion(view, copy));
  const context = prepareAdvice(view, now);
  // The move's own check lets the volume of a stopped service go where that service may not run.
  const consumers = listConsumers(view, copy);
  const fits = (other: Node): boolean => mayHaveRoom(other) && consumers.every((one) => mayLiveOn(one, other));
  const targets = [...view.list('node')].filter((other) => other.id !== node.id && fits(other));
  for (const target of targets.slice(0, targetsMax)) {
    const move = offerVolumeMove(context, volume, target);
    const purpose = `to move ${volume} to node ${hostnameOf(target)}`;
    if (move !== undefined) return [offerCommand(purpose, move, 'its old copy stays until you delete it')];
  }
  return [`enlarge the disk, or let the application delete files in ${volume}`];
}

/** Whether this is an old copy, and a node that answers has later files. */
function isLeftByMove(view: ClusterView, copy: VolumeCopy): boolean {
  const isCurrent = (other: VolumeCopy): boolean =>
    other.node.status.state === 'ready' && hasFiles(view, other) && compareCopies(other, copy) === 'later';
  const { state, of } = copy.reported?.mark ?? {};
  return state === 'old' && of === undefined && listRelatives(view, copy).some(isCurrent);
}

/**
 * Whether a service may want these files, even while it is stopped. That includes an anonymous
 * volume that is kept, and one whose task runs.
 */
function isNeeded(view: ClusterView, copy: VolumeCopy): boolean {
  const { volume, node } = copy;
  const hasIt = (task: Task): boolean =>
    isOnNode(task) && task.status.container?.anonymousVolumes?.some(({ name }) => name === volume) === true;
  return (
    listConsumers(view, copy).length > 0 ||
    [...view.servicesUsingVolume(volume)].length > 0 ||
    [...view.list('service')].some(({ keptVolumes }) =>
      keptVolumes?.some(({ name, former }) => [name, former?.name].includes(volume)),
    ) ||
    [...view.tasksOfNode(node.id)].some(hasIt)
  );
}

function mayHaveRoom(node: Node): boolean {
  return isReady(node) && !reportsOf(node).some(({ kind }) => kind === 'disk' || kind === 'unfit');
}
