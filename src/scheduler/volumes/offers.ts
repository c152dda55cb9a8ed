/**
 * The commands that advice on a volume may name. Each function runs the command's own check, and
 * returns nothing if the check would refuse the command. Pure.
 */

import { ClusterError } from '../../lib/errors.ts';
import type { BackupRecord } from '../../model/backups/backup.ts';
import { replicasOf } from '../../model/defaults.ts';
import type { Node } from '../../model/objects.ts';
import { type Advice, markLossy, offerCommand } from '../../model/problem-text.ts';
import { listUnmetConstraints, nodeValue, quoteConstraint, readConstraints } from '../../model/values/constraint.ts';
import type { ClusterView } from '../../model/view.ts';
import { hostnameOf, nodeReference } from '../../tasks/name.ts';
import { isInSlot, isOnNode } from '../../tasks/task.ts';
import { findUsableCopy } from '../../volumes/backups/backups.ts';
import type { VolumeCopy } from '../../volumes/claims.ts';
import type { VolumeConsumer } from '../../volumes/consumers.ts';
import { usesAny } from '../../volumes/moves.ts';
import { listBlockingOperations, listOperations } from '../../volumes/operations.ts';
import { offerLabelChange } from '../label-change.ts';
import type { MoveContext } from './move-plan.ts';
import { findLackOfRoom, findRestoreRefusal } from './restore-target.ts';
import { planTaskMove, type TaskMovePlan } from './task-move.ts';
import { planVolumeMove } from './volume-move.ts';

function tryPlan<Plan>(plan: () => Plan): Plan | undefined {
  try {
    return plan();
  } catch (error) {
    if (error instanceof ClusterError) return undefined;
    throw error;
  }
}

/**
 * Returns the `task move` to this node, or without a node the `task move` for an empty start,
 * together with what it would do.
 */
export function offerTaskMove(
  context: MoveContext,
  { slot }: VolumeConsumer,
  node?: Node,
  withoutData = node === undefined,
): (TaskMovePlan & { readonly command: string }) | undefined {
  const plan = tryPlan(() => planTaskMove(context, { task: slot, withoutData, ...(node && { node: node.id }) }));
  const flags = `${node ? `--node ${nodeReference(context.view, node)} ` : ''}${withoutData ? '--without-data ' : ''}`;
  return plan && !plan.isRepeated ? { ...plan, command: `tscluster task move ${flags}${slot}` } : undefined;
}

export function offerVolumeMove(context: MoveContext, volume: string, node: Node): string | undefined {
  const plan = tryPlan(() => planVolumeMove(context, volume, node));
  return plan && `tscluster volume move ${volume} ${nodeReference(context.view, node)}`;
}

/**
 * Returns the `volume rm` of this copy, if it would work: the copy's node has to answer, and
 * refuses a volume in use.
 */
export function offerDeletion(view: ClusterView, { volume, node }: VolumeCopy): string | undefined {
  const isUsed = [...view.tasksOfNode(node.id)].some((task) => isOnNode(task) && usesAny(task, [volume], node));
  if (isUsed || node.status.state !== 'ready' || listOperations(view, volume).length > 0) return undefined;
  return `tscluster volume rm --node ${nodeReference(view, node)} ${volume}`;
}

/** Whether a restore without flags would begin. Only the repository knows if it has the files. */
export function mayRestore(view: ClusterView, backup: BackupRecord): boolean {
  return (
    listBlockingOperations(view, backup.volume).length === 0 &&
    findUsableCopy(view, backup) === undefined &&
    [...view.list('node')].some((node) => findRestoreRefusal(view, backup, node) === undefined)
  );
}

/** Says what must precede a restore, if no node that takes the files has room for their task. */
export function adviseOnRoom(context: MoveContext, backup: BackupRecord): readonly Advice[] {
  let lack: string | undefined;
  for (const node of context.view.list('node')) {
    if (findRestoreRefusal(context.view, backup, node) !== undefined) continue;
    lack = findLackOfRoom(context, backup, node);
    if (lack === undefined) break;
  }
  return lack === undefined ? [] : [`before a restore, add a node or make room, since ${lack} or any other`];
}

/** Returns the update that removes the constraints which keep the slot from this node. */
export function offerFewerConstraints({ spec }: VolumeConsumer, node: Node): string | undefined {
  const unmet = listUnmetConstraints(spec.TaskTemplate.Placement, [node]);
  const flags = unmet.map((one) => `--constraint-rm ${quoteConstraint(one)}`);
  return flags.length === 0 ? undefined : `tscluster service update ${flags.join(' ')} ${spec.Name}`;
}

/**
 * Returns the command that gives the slot a task, or undefined if the slot needs no such command.
 */
export function offerTask(view: ClusterView, { spec, task }: VolumeConsumer): string | undefined {
  if (view.serviceByName(spec.Name)?.stopped === true) return `tscluster service start ${spec.Name}`;
  const slots = new Set([...view.tasksOfService(task.serviceId)].filter(isInSlot).map(({ slot }) => slot));
  if (slots.has(task.slot) || spec.Mode.Replicated === undefined) return undefined;
  // New replicas take the lowest free slots, and scaling down may have left higher ones.
  const needed = task.slot + [...slots].filter((slot) => slot > task.slot).length;
  return needed > replicasOf(spec) ? `tscluster service scale ${spec.Name}=${needed}` : undefined;
}

/** Says how a node that is paused or drained takes tasks again. */
export function adviseActivation(view: ClusterView, node: Node): readonly Advice[] {
  const command = `tscluster node update --availability active ${nodeReference(view, node)}`;
  return node.spec.Availability === 'active' ? [] : advise(`to let node ${hostnameOf(node)} take tasks`, command);
}

/**
 * Says how a node gets the labels that the slot asks for. A host that has joined again has none.
 * A label with another value is left alone, because other services may depend on that value.
 */
export function adviseLabels(view: ClusterView, { spec }: VolumeConsumer, node: Node, goal: string): readonly Advice[] {
  const unmet = readConstraints(listUnmetConstraints(spec.TaskTemplate.Placement, [node]));
  const unset = unmet.filter((constraint) => nodeValue(constraint, node) === '');
  const purpose = `${goal}, give node ${hostnameOf(node)} the labels that ${spec.Name} asks for`;
  return advise(purpose, offerLabelChange(view, node, unset));
}

/** Returns one piece of advice, or none if there is no command for it. */
export function advise(purpose: string, command: string | undefined): readonly Advice[] {
  return command === undefined ? [] : [offerCommand(purpose, command)];
}

/** Returns the same as {@link advise}, for a command that may cost data. */
export function adviseLoss(purpose: string, command: string | undefined): readonly Advice[] {
  return advise(purpose, command).map(markLossy);
}
