/**
 * Names the old, the new and the standby task of a slot. The reconciler and the update loop ask
 * here, so that they cannot disagree. Nothing of it is stored. Pure.
 */

import type { Node, Task } from '../../../model/objects.ts';
import { isUpdated } from '../../../model/releases/update.ts';
import { TaskState } from '../../../model/task-state.ts';
import { isShuttingDown } from '../../../tasks/halt.ts';
import { listOwedPorts } from '../../../tasks/ports/awaited-ports.ts';
import { isServing, isServingOn, listOpenPorts } from '../../../tasks/serving.ts';
import { isLiveOn, isLost, isWanted } from '../../../tasks/task.ts';
import { isOutdated } from '../../../tasks/up-to-date.ts';
import { canStay, type SlotContext } from './action.ts';

/** The two tasks of a handover. In a move, both may have the same spec. */
export interface Pair {
  readonly old: Task;
  readonly fresh: Task;
}

/** Only wanted tasks have a role, and none has two. */
export interface Roles {
  /** The task that takes over. Outside a handover: the best one that is up to date. */
  readonly fresh: Task | undefined;
  /** The task that hands over. Outside a handover: the best one that is outdated. */
  readonly old: Task | undefined;
  /** A task that served when its node fell silent, and may be back before `old` serves. */
  readonly standby: Task | undefined;
  /** The tasks that have to stop, because a later change has superseded their handover. */
  readonly obsolete: readonly Task[];
  readonly isHandover: boolean;
}

type Nodes = Pick<SlotContext, 'nodeOf'>;

interface RoleContext extends Pick<SlotContext, 'service' | 'nodeOf'> {
  /**
   * Replaces the usual test of whether a task is outdated. The update loop brings its own, which
   * also knows the limit of replicas per node.
   */
  isOutdated?(task: Task, node: Node | undefined): boolean;
}

/** Gives the tasks of one slot their roles. `tasks`: oldest first. */
export function assignRoles(tasks: readonly Task[], context: RoleContext): Roles {
  const obsolete = listObsolete(tasks.filter(isWanted), context);
  const wanted = tasks.filter((task) => isWanted(task) && !obsolete.includes(task));
  const pair = findPair(wanted, context);
  if (pair !== undefined) {
    const standby = findStandby(
      [...listOldTasks(pair.fresh, wanted), ...listSpares(pair.fresh, wanted)],
      pair.old,
      context,
    );
    return { old: pair.old, fresh: pair.fresh, standby, obsolete, isHandover: true };
  }
  // Leave out lost tasks, unless they are the newest. A lost task may meet a new placement, and
  // would then win against its waiting successor, which has the old placement.
  const present = wanted.filter((task) => task === wanted.at(-1) || !isLost(task, context.nodeOf(task.nodeId)));
  const upToDate = present.filter((task) => isCurrent(task, context));
  const outdated = present.filter((task) => !upToDate.includes(task));
  const [fresh, old] = [pickNearest(upToDate, context), pickNearest(outdated, context)];
  const others = wanted.filter((task) => task !== fresh && task !== old);
  return { old, fresh, standby: findStandby(others, old, context), obsolete, isHandover: false };
}

/** Picks the task that is nearest to serving, and the newest among equals. */
export function pickNearest(tasks: readonly Task[], context: Nodes): Task | undefined {
  if (tasks.length < 2) return tasks[0];
  const live = tasks.filter((task) => isLiveOn(task, context.nodeOf(task.nodeId)));
  const staying = live.filter((task) => canStay(task, context));
  return (
    staying.findLast((task) => isServing(task)) ??
    live.findLast((task) => isServing(task)) ??
    staying.findLast(({ status }) => status.state === TaskState.running) ??
    staying.at(-1) ??
    live.at(-1) ??
    tasks.at(-1)
  );
}

function isCurrent(task: Task, context: RoleContext): boolean {
  const node = context.nodeOf(task.nodeId);
  return !(context.isOutdated?.(task, node) ?? isOutdated(task, context.service, node));
}

/** Lists the tasks of earlier releases, if a start-first update has put `fresh` beside them. */
function listOldTasks(fresh: Task, wanted: readonly Task[]): readonly Task[] {
  const { handover, updateBegunAt, moveBegunAt, specVersion } = fresh;
  if (handover !== 'start-first' || updateBegunAt === undefined || moveBegunAt !== undefined) return [];
  return wanted.filter((task) => task.specVersion < specVersion);
}

/**
 * Lists the tasks that could fill in for the task that `fresh` moves, if that task does not serve.
 */
function listSpares(fresh: Task, wanted: readonly Task[]): readonly Task[] {
  const moved = wanted.find(({ id }) => id === fresh.replaces);
  if (fresh.handover !== 'start-first' || fresh.moveBegunAt === undefined || moved === undefined || isServing(moved))
    return [];
  return wanted.filter((task) => task !== fresh && task !== moved && task.specVersion <= moved.specVersion);
}

function findStandby(tasks: readonly Task[], old: Task | undefined, context: Nodes): Task | undefined {
  if (old !== undefined && isServing(old)) return undefined;
  return tasks.findLast((task) => mayServeUnseen(task, context));
}

/** Whether the task served when its node fell silent. */
export function mayServeUnseen(task: Task, { nodeOf }: Nodes): boolean {
  const node = nodeOf(task.nodeId);
  return node !== undefined && isLost(task, node) && isServing(task);
}

/**
 * Lists the tasks to stop because a later change has superseded a start-first update. That is the
 * update's new task, which has not passed its monitor period. If it alone serves, the old tasks
 * stop instead.
 */
function listObsolete(wanted: readonly Task[], context: RoleContext): readonly Task[] {
  const fresh = wanted.findLast((task) => listOldTasks(task, wanted).length > 0);
  if (fresh === undefined || isCurrent(fresh, context)) return [];
  const old = listOldTasks(fresh, wanted);
  // A task that served on a node that is now silent ranks above one that has crashed, because it
  // may still serve. A task that refuses a port which the new one has open does not serve, even if
  // its slot has never had that port.
  const rank = (task: Task): number =>
    isServing(task, listOpenPorts(fresh))
      ? Number(isServing(task)) + Number(isServingOn(task, context.nodeOf(task.nodeId)))
      : 0;
  return old.every((task) => rank(task) < rank(fresh)) ? old : [fresh];
}

/** Finds a new task and the task that it is about to replace. A move keeps the old spec. */
function findPair(wanted: readonly Task[], context: RoleContext): Pair | undefined {
  if (wanted.length < 2) return undefined;
  const { service, nodeOf } = context;
  const isReverted = ({ replaces }: Task) => wanted.some((task) => task.id === replaces && isCurrent(task, context));
  const fresh = wanted.findLast(
    (task) =>
      task.handover !== undefined &&
      task.isStandIn !== true &&
      (isCurrent(task, context) || task.moveBegunAt !== undefined || isReverted(task)),
  );
  if (fresh === undefined) return undefined;
  const oldTasks = listOldTasks(fresh, wanted);
  const returned = listSpares(fresh, wanted).findLast((task) => isServingOn(task, nodeOf(task.nodeId)));
  const old = pickNearest(oldTasks, context) ?? returned ?? wanted.find((task) => task.id === fresh.replaces);
  if (old === undefined) return undefined;
  const pair = { old, fresh };
  if (!isLiveOn(old, nodeOf(old.nodeId))) {
    // Nothing is left to take over from, unless the old release comes back: as a stand-in while the
    // update lasts, or with its node, for which a rollback does not wait.
    const comesBack = oldTasks.some((task) => !isUpdated(service) || mayServeUnseen(task, context));
    return comesBack && !isCurrent(old, context) && !mayTakeOver(pair, context) ? pair : undefined;
  }
  // Cancel the handover if the old task can stay, e.g. after a cancelled drain. Handovers of the
  // current update are left to the update loop.
  const belongsToCurrentUpdate =
    isCurrent(fresh, context) &&
    (!isCurrent(old, context) || (wasCreatedByUpdate(pair) && fresh.specVersion === service.specVersion));
  const isCancelled = canStay(old, context) && !belongsToCurrentUpdate && fresh.rebalancesTo === undefined;
  return isCancelled ? undefined : pair;
}

export function wasCreatedByUpdate({ old, fresh }: Pair): boolean {
  return fresh.updateBegunAt !== undefined && old.specVersion !== fresh.specVersion;
}

/**
 * Whether the new task may take over: it serves on each port that the old one has open. In an
 * update, it also has to have opened all ports that the update awaits.
 */
export function mayTakeOver(pair: Pair, { nodeOf }: Nodes): boolean {
  const { old, fresh } = pair;
  const node = nodeOf(fresh.nodeId);
  if (isLost(fresh, node) || isShuttingDown(node)) return false;
  return isServing(fresh, [...listOpenPorts(old), ...(wasCreatedByUpdate(pair) ? listOwedPorts(fresh) : [])]);
}
