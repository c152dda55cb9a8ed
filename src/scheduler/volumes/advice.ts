/**
 * What a user can do about a volume. Advice is computed when it is read, and never stored, since it
 * depends on far more than the task that waits. `offers.ts` checks each command. Pure.
 */

import type { Task } from '../../model/objects.ts';
import { type Advice, type Advised, addAdvice, markLossy } from '../../model/problem-text.ts';
import { isJobSpec } from '../../model/services/job.ts';
import type { ClusterView } from '../../model/view.ts';
import { hostnameOf, nodeReference } from '../../tasks/name.ts';
import { adviseOnSilentNodes } from '../../tasks/node-removal.ts';
import { waitOf } from '../../tasks/task.ts';
import type { VolumeCopy } from '../../volumes/claims.ts';
import { findReplacement, getCopy, isOutOfReach, listOwners, rankCopies } from '../../volumes/claims.ts';
import type { VolumeConsumer } from '../../volumes/consumers.ts';
import { getConsumer, isWritingOwner, listSharers, mayLiveOn } from '../../volumes/consumers.ts';
import type { DataNote, OtherCopy, SharedHost } from '../../volumes/data-notes.ts';
import { findHomes, listOtherWriters } from '../../volumes/home.ts';
import { compareCopies } from '../../volumes/order.ts';
import { ClusterIndex } from '../cluster-index.ts';
import { adviseOnShortage } from '../room/advice.ts';
import { refusalAt } from '../schedule.ts';
import { decidePlacement } from './affinity.ts';
import { adviseOnBinds } from './binds.ts';
import { adviseOnAbsentHosts, adviseOnLosses } from './loss-advice.ts';
import { isTiedToOtherStack, type MoveContext, needsOtherNode } from './move-plan.ts';
import {
  advise,
  adviseActivation,
  adviseLabels,
  adviseLoss,
  offerDeletion,
  offerFewerConstraints,
  offerTaskMove,
  offerVolumeMove,
} from './offers.ts';
import type { VolumeWait } from './placement.ts';

/** The most nodes to which a move is planned for one piece of advice. */
const targetsMax = 5;

/**
 * Returns the context for one reading of the state. The index is built at its first use, because
 * most readings advise nobody.
 */
export function prepareAdvice(view: ClusterView, now: number): MoveContext {
  let index: ClusterIndex | undefined;
  return {
    view,
    now,
    get index() {
      index ??= ClusterIndex.of(view.list('node'), (view.whole ?? view).list('task'), now);
      return index;
    },
  };
}

/**
 * Returns the task's error, with advice if the task waits for a volume. The reason is found anew,
 * because the stored one may have advice in it.
 */
export function explainError(context: MoveContext, task: Task): string {
  const wait = waitOf(task);
  return wait?.code === 'volume' || wait?.isForBinds ? adviseOnError(context, task).text : task.status.err;
}

/** Returns the same as {@link explainError}, and its outline. */
export function adviseOnError(context: MoveContext, task: Task): Advised {
  const { view } = context;
  if (waitOf(task)?.isForBinds) return addAdvice(task.status.err, adviseOnBinds(view, task));
  if (waitOf(task)?.code !== 'volume') return addAdvice(task.status.err, []);
  const returns = adviseOnAbsentHosts(view, getConsumer(view, task));
  if (hasHiddenSharer(view, task)) return addAdvice(task.status.err, returns);
  const { wait } = decidePlacement(task, { ...context, spec: view.get('service', task.serviceId)?.spec });
  return wait?.waitsFor.code === 'volume'
    ? addAdvice(wait.err, [...returns, ...adviseOnWait(context, task, wait)])
    : addAdvice(task.status.err, returns);
}

/**
 * Whether a service that the view hides shares one of the task's volumes. Only the reason that the
 * leader has stored is true then.
 */
function hasHiddenSharer(view: ClusterView, task: Task): boolean {
  const { whole } = view;
  const consumer = whole && getConsumer(whole, task);
  if (whole === undefined || consumer === undefined) return false;
  return consumer.own
    .flatMap((volume) => listSharers(whole, consumer, volume))
    .some(({ spec }) => view.serviceByName(spec.Name) === undefined);
}

/** Returns the text of the slot's wait, with advice. */
export function explainDataWait(context: MoveContext, consumer: VolumeConsumer, { text }: DataNote): Advised {
  const task = context.view.get('task', consumer.task.id);
  if (task && waitOf(task)) return adviseOnError(context, task);
  return addAdvice(text, [...adviseOnAbsentHosts(context.view, consumer), ...adviseOnLosses(context, consumer)]);
}

/** Lists the ways to end the wait, the best first. */
export function adviseOnWait(context: MoveContext, task: Task, { cause, waitsFor }: VolumeWait): readonly Advice[] {
  const { view } = context;
  const [consumer, node] = [getConsumer(view, task), view.get('node', waitsFor.nodeId ?? '')];
  if (consumer === undefined || cause === undefined) return [];
  if (cause === 'loss' || node === undefined) return adviseOnLosses(context, consumer);
  const copy = getCopy(view, node, waitsFor.volume ?? '');
  return {
    reports: () => adviseOnSilentNodes(view, [node]),
    refusal: () => adviseOnRefusal(context, consumer, copy),
    split: () => adviseOnSplit(context, consumer, copy),
    leftover: () => adviseLoss('if you need none of its files, delete it', offerDeletion(view, copy)),
  }[cause]();
}

/** Advises a slot whose files are on a living node that refuses its task. */
function adviseOnRefusal(context: MoveContext, consumer: VolumeConsumer, home: VolumeCopy): readonly Advice[] {
  const { view, index } = context;
  const homeInfo = index.get(home.node.id);
  // In a forecast, only the index has the change of the node.
  const homeNode = homeInfo?.node ?? home.node;
  const update = offerFewerConstraints(consumer, homeNode);
  const isFull = homeInfo?.isReady === true && !needsOtherNode(view, consumer.task, homeInfo);
  // Offer a move only in these cases. Any other task would have asked for the move itself.
  const targets =
    isJobSpec(consumer.spec) || isFull || isTiedToOtherStack(view, consumer.task, home)
      ? index.infos().filter((info) => !refusalAt(info, consumer.task))
      : [];
  const move = targets.slice(0, targetsMax).map(({ node }) => offerVolumeMove(context, home.volume, node));
  return [
    ...adviseLabels(view, consumer, homeNode, 'to run it with its data'),
    ...adviseActivation(view, home.node),
    ...advise('to run it with its data, make the node fit, or use', update),
    ...advise('to move the volume with all its tasks', move.find(Boolean)),
    ...(isFull ? adviseOnShortage(context, consumer.task) : []),
  ];
}

/** Advises a slot whose volumes are on two nodes, and do not come together by themselves. */
function adviseOnSplit(context: MoveContext, consumer: VolumeConsumer, stray: VolumeCopy): readonly Advice[] {
  const { view } = context;
  const [home = stray] = findHomes(view, consumer);
  const routes = [
    { from: stray, to: getCopy(view, home.node, stray.volume) },
    { from: home, to: getCopy(view, stray.node, home.volume) },
  ].filter(({ to }) => mayLiveOn(consumer, to.node));
  const open = routes.filter(({ to }) => !hasBlockedMove(view, to));
  const move = open.map(({ to }) => offerVolumeMove(context, to.volume, to.node)).find(Boolean);
  if (move !== undefined) return advise('to unite them', move);
  return [
    ...routes.flatMap(({ to }) => adviseActivation(view, to.node)),
    ...routes.flatMap(({ from, to }) => adviseReunion(context, consumer, from, to)),
    ...routes.flatMap(({ to }) => adviseDeletion(view, to, `the earlier copy on node ${hostnameOf(to.node)}`)),
    ...routes.flatMap(({ to }) =>
      adviseLoss(
        `if you are sure that you need none of the partial copy on node ${hostnameOf(to.node)}`,
        hasBlockedMove(view, to) ? offerDeletion(view, to) : undefined,
      ),
    ),
  ];
}

/**
 * Whether this is the partial copy of one move, and another move has failed to replace it. A node
 * keeps such a copy if the volume has been restored since, because it may have later files.
 */
function hasBlockedMove(view: ClusterView, { volume, node, reported }: VolumeCopy): boolean {
  const mark = reported?.mark;
  const last = [...view.list('move')].findLast(({ to, volumes }) => to === node.id && volumes.includes(volume));
  return mark?.state === 'partial' && last?.phase === 'failed' && last.id !== mark.moveId;
}

/** Says how slots that have parted from a volume's first copy get back to that copy. */
function adviseReunion(
  context: MoveContext,
  consumer: VolumeConsumer,
  home: VolumeCopy,
  other: VolumeCopy,
): readonly Advice[] {
  const { view } = context;
  const written = [home, other].filter((copy) =>
    listOwners(view, copy).some((one) => isWritingOwner(one, copy.volume)),
  );
  if (rankCopies(view, written)[0] !== other) return [];
  return adviseLoss(
    `to use the files of "${other.volume}" on node ${hostnameOf(other.node)} instead`,
    offerSwitch(context, consumer, home, other),
  );
}

/**
 * Returns the `task move` that gives the slot the other copy. For a reader, this may be the `task
 * move` of its writer.
 */
function offerSwitch(
  context: MoveContext,
  consumer: VolumeConsumer,
  home: VolumeCopy,
  other: VolumeCopy,
): string | undefined {
  const slots = [consumer, ...listOtherWriters(context.view, consumer, home)];
  return slots.map((one) => offerTaskMove(context, one, other.node)).find(Boolean)?.command;
}

/** Offers to delete a copy, but only if another copy is known to be later. */
function adviseDeletion(view: ClusterView, copy: VolumeCopy, name: string): readonly Advice[] {
  const replacement = findReplacement(view, copy);
  if (replacement === undefined || compareCopies(replacement, copy) !== 'later') return [];
  return adviseLoss(`if you are sure that you need none of ${name}`, offerDeletion(view, copy));
}

/** Returns the text about a further copy, with the choices that its owner has. */
export function explainOtherCopy(
  context: MoveContext,
  consumer: VolumeConsumer,
  { text, home, other }: OtherCopy,
): Advised {
  const { view } = context;
  const { volume, node } = other;
  // Two nodes of one name may have the very same folder.
  if (node.status.state === 'down' || hostnameOf(node) === hostnameOf(home.node)) return addAdvice(text, []);
  if (listOwners(view, other).length > 0) return addAdvice(text, adviseReunion(context, consumer, home, other));
  const look = `tscluster volume export --node ${nodeReference(view, node)} ${volume} | tar -tv`;
  const back = adviseLoss('to return to that copy', offerSwitch(context, consumer, home, other));
  const listing = advise('to see what it holds', look);
  // While the home is out of reach, this copy may be all that is left.
  const deletion = isOutOfReach(view, home) ? [] : adviseDeletion(view, other, 'it');
  // The return to a copy is offered only once its node meets the constraints.
  const labels = adviseLabels(view, consumer, node, 'as a first step to return to that copy').map(markLossy);
  return addAdvice(text, [...listing, ...labels, ...back, ...deletion]);
}

/** Returns the text about slots that share a node, with the move that separates them. */
export function explainSharedHost(context: MoveContext, { text, volume, free }: SharedHost): Advised {
  const moves = free.slice(0, targetsMax).map((node) => offerVolumeMove(context, volume, node));
  return addAdvice(text, advise('to part them', moves.find(Boolean)));
}
