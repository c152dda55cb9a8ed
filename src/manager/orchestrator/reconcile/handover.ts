/**
 * A handover: two tasks of one slot, of which the old one runs until the new one is prepared
 * (stop-first), or serves and, in an update, has passed the monitor period (start-first).
 * Updates, drains and evictions replace tasks this way. Pure.
 *
 * If the new task fails before that, the old one is still there, and the restart policy tries
 * again. Without handovers, an image that cannot be pulled would take its service down.
 */

import { defined } from '../../../lib/defined.ts';
import type { Service, Task } from '../../../model/objects.ts';
import { isPaused, isRollback, isUpdating, updateConfigOf } from '../../../model/releases/update.ts';
import { goesByRoom } from '../../../model/releases/update-order.ts';
import { ownLabels } from '../../../model/services/labels.ts';
import { isTerminal, TaskState } from '../../../model/task-state.ts';
import { leavingSince } from '../../../tasks/leave.ts';
import { listOwedPorts, workedSince } from '../../../tasks/ports/awaited-ports.ts';
import { translatePorts } from '../../../tasks/ports/own-ports.ts';
import { findRenewal } from '../../../tasks/renewal.ts';
import { mayMove, shouldRestart } from '../../../tasks/restarts.ts';
import { isServing, listOpenPorts, listRefusedPorts } from '../../../tasks/serving.ts';
import { slotOf } from '../../../tasks/slot.ts';
import { awaitsMove, endedByItself, isLost, isWanted, waitOf } from '../../../tasks/task.ts';
import { isOutdated, isSettled } from '../../../tasks/up-to-date.ts';
import { measureWorkMs } from '../../../tasks/work-duration.ts';
import { findFailedMove } from '../../../volumes/moves.ts';
import { failuresAfter, restartDueAt, restartsAfter } from '../restart-policy.ts';
import type { Action, Creation, SlotContext, SlotDecision } from './action.ts';
import { canStay, desire, stop } from './action.ts';
import { mayServeUnseen, mayTakeOver, type Pair, type Roles, wasCreatedByUpdate } from './pair.ts';
import { keepOldRelease } from './stand-in.ts';

/** How long a task that has to leave its node stays although its successor is stuck. In ms. */
export const drainPatienceMs = 30_000;
const stuckAfterFailures = 3;

/** Whether a handover cannot go on: no node takes the new task, or its attempts keep failing. */
export function isStuck(fresh: Task): boolean {
  const wait = waitOf(fresh);
  // A wait for the move of a volume is not stuck: it may take hours, but ends by itself.
  if (wait !== undefined) return wait.code !== 'move';
  return (fresh.failures ?? 0) >= stuckAfterFailures || (endedByItself(fresh) && !shouldRestart(fresh));
}

/** Returns when a move stops waiting for a new task that is merely slow. */
export function moveDeadline(begunAt: number, { spec }: Service): number {
  return begunAt + ownLabels.progressDeadline.read(spec.Labels);
}

/**
 * Decides the next step of a handover from an old task to a new one, and stops the slot's other
 * tasks. `inSlot`: the tasks that belong to the slot, oldest first. Undefined: no handover is under
 * way.
 */
export function decideHandover(inSlot: readonly Task[], roles: Roles, context: SlotContext): SlotDecision | undefined {
  const { old, fresh, standby, isHandover } = roles;
  if (!isHandover || old === undefined || fresh === undefined) return undefined;
  const pair = { old, fresh };
  const others = inSlot.filter((task) => isWanted(task) && ![old, fresh, standby].includes(task));
  const { actions, ...waits } = decideBoth(pair, context);
  return { actions: [...others.map((task) => stop(task, context)), ...recordPair(pair), ...actions], ...waits };
}

/**
 * Records in the new task which task it replaces, unless one of the two names the other already.
 * Only then does placement let them share a volume or a place. The task that the new one was
 * created for may have given way to another of the old release.
 */
function recordPair({ old, fresh }: Pair): readonly Action[] {
  const isRecorded = fresh.replaces === old.id || old.replaces === fresh.id;
  return isRecorded ? [] : [{ kind: 'pair', taskId: fresh.id, replaces: old.id }];
}

/**
 * Decides for the new task, and for the old one only if the new one needs no action. They take
 * turns because a slot gets at most one new task in a write.
 */
function decideBoth(pair: Pair, context: SlotContext): SlotDecision {
  const ofNew = decidePair(pair, context);
  if (ofNew.actions.length > 0) return ofNew;
  const ofOld = keepOldRelease(pair.old, pair.fresh, context);
  return wakeBy(ofOld, ofNew.wakeAt);
}

function wakeBy(decision: SlotDecision, at = Number.POSITIVE_INFINITY): SlotDecision {
  const wakeAt = Math.min(decision.wakeAt ?? at, at);
  return Number.isFinite(wakeAt) ? { ...decision, wakeAt } : decision;
}

/** Decides the next step of the handover itself. The first case that applies decides. */
function decidePair(pair: Pair, context: SlotContext): SlotDecision {
  const { old, fresh } = pair;
  const { now, service, view } = context;
  // Wait also for ports that are open on the old task and refused by the new one. The old task has
  // opened them since the handover began, or the new one has closed them again.
  const open = translatePorts(old, listOpenPorts(old), { service, view, successor: fresh });
  const ports = listRefusedPorts(fresh, open).filter((port) => !listOwedPorts(fresh).includes(port));
  if (ports.length > 0) return { actions: [{ kind: 'await', taskId: fresh.id, ports }] };

  // In a rebalancing the old task need not go, so the new one has to prove itself.
  if (fresh.rebalancesTo !== undefined && canStay(old, context)) return decideRebalancing(pair, context);

  // A paused update stops its new tasks that do not serve yet.
  const serves = mayTakeOver(pair, context);
  if (wasCreatedByUpdate(pair) && !serves && isPaused(service)) {
    // A new task on a silent node may still serve. It stands by until the old task serves again, or
    // has to leave its node.
    const stopsAt = !isServing(old) && mayServeUnseen(fresh, context) ? givesUpAt(pair, context) : now;
    return stopsAt > now ? wakeBy({ actions: [] }, stopsAt) : { actions: [stop(fresh, context)] };
  }

  // Stop a new task that is outdated while the old task is not: the update was rolled back, or only
  // the placement has changed since a move began. No update would replace the new task, because the
  // old task meets the spec. A move then begins again.
  const isCurrent = (task: Task) => !isOutdated(task, service, context.nodeOf(task.nodeId));
  if (!isCurrent(fresh) && isCurrent(old)) return { actions: [stop(fresh, context)] };

  // A task that has to leave does not wait for its successor for ever.
  const leavesAt = serves ? Number.POSITIVE_INFINITY : givesUpAt(pair, context);
  if (leavesAt <= now) return { actions: [stop(old, context)] };

  return wakeBy(proceed(pair, context), leavesAt);
}

/**
 * Decides the next step of a rebalancing's handover. Nothing forces that move, so its new task gets
 * one attempt, and has to prove itself.
 */
function decideRebalancing({ old, fresh }: Pair, context: SlotContext): SlotDecision {
  const { now, service, nodeOf } = context;
  const giveUp = { actions: [desire(fresh, TaskState.shutdown)] };
  const isElsewhere = fresh.nodeId !== '' && fresh.nodeId !== fresh.rebalancesTo;
  // Give up if the new task has failed, or is on another node than planned, where it would not even
  // out the nodes.
  if (!canStay(fresh, context) || fresh.status.unhealthy || isStuck(fresh) || isElsewhere) return giveUp;
  const deadline = moveDeadline(fresh.meta.createdAt, service);
  // The new task may take as long to start as in an update.
  if (!mayTakeOver({ old, fresh }, context)) return deadline <= now ? giveUp : wakeBy({ actions: [] }, deadline);
  // The old task outlives the monitor period, so that it still runs if the new one crashes soon.
  const at = (workedSince(fresh) ?? 0) + updateConfigOf(service).monitorMs;
  if (at > now) return { actions: [], wakeAt: at };
  // Stop the old task only while the new one's node is connected, and so could report a crash.
  return { actions: nodeOf(fresh.nodeId)?.status.state === 'ready' ? [stop(old, context)] : [] };
}

/**
 * Returns when an old task that has to leave its node stops although its successor has not taken
 * over. Infinity: it keeps waiting. The limit exists because a user who drains a node wants it
 * empty, whether or not the task can run elsewhere.
 */
function givesUpAt(pair: Pair, context: SlotContext): number {
  const { old, fresh } = pair;
  const { service, view, nodeOf } = context;
  const since = leavingSince(old);
  // The drain was cancelled, and its request is about to be withdrawn.
  if (old.leave?.reason === 'drain' && nodeOf(old.nodeId)?.spec.Availability !== 'drain')
    return Number.POSITIVE_INFINITY;
  // The old task need not leave, or the move of its volume will stop it when little is left to
  // copy.
  if (since === undefined || awaitsMove(fresh)) return Number.POSITIVE_INFINITY;
  // The old task's volume could not follow, so stopping the task would only cause an outage.
  if (findFailedMove(view, old, old.nodeId) !== undefined) return Number.POSITIVE_INFINITY;
  // The update has its own deadline. If its release fails, the old one moves instead.
  const isOnTrial = wasCreatedByUpdate(pair) && fresh.handover === 'start-first' && waitOf(fresh) === undefined;
  if (isOnTrial && awaitsUpdateLoop(fresh, context)) return Number.POSITIVE_INFINITY;
  return isStuck(fresh) ? since + drainPatienceMs : moveDeadline(fresh.moveBegunAt ?? since, service);
}

function proceed(pair: Pair, context: SlotContext): SlotDecision {
  const { old, fresh } = pair;
  const { now, nodeOf } = context;
  const node = nodeOf(fresh.nodeId);
  // The old task still serves, so the new one is tried again beside it.
  if (isTerminal(fresh.status.state)) return retryEnded(pair, context);
  if (isLost(fresh, node) || leavingSince(fresh) !== undefined) {
    // Only the new task serves, so it takes over first, and then leaves as any task does.
    if (isServing(fresh) && !isServing(old)) return { actions: [stop(old, context)] };
    // The fault lies with the new task's node, so it costs no attempt.
    return retryElsewhere(pair, context);
  }
  // The restart delay of an earlier attempt has not passed.
  if (fresh.notBefore !== undefined && fresh.notBefore > now) return { actions: [], wakeAt: fresh.notBefore };
  // Stop-first stops the old task once the new one is prepared. The outage is shortest if the image
  // is pulled and the container made by then.
  if (fresh.handover === 'stop-first')
    return { actions: fresh.status.state >= TaskState.ready ? [stop(old, context)] : [] };
  if (mustStopFirst(pair, context))
    return { actions: [desire(fresh, TaskState.remove), { ...successor(pair, context), handover: 'stop-first' }] };
  // A further attempt is created without being started, so start it now.
  if (fresh.desired < TaskState.running) return { actions: [desire(fresh, TaskState.running)] };
  // The new task is not healthy yet, or one of its ports is still closed.
  if (!mayTakeOver(pair, context)) return { actions: [] };
  const at = provedAt(pair, context);
  return at > now ? { actions: [], wakeAt: at } : { actions: [stop(old, context)] };
}

/** Whether a site's new task has found no room beside the old one, and is to take its place. */
function mustStopFirst(pair: Pair, { service }: SlotContext): boolean {
  if (waitOf(pair.fresh)?.fitsStopFirst !== true || pair.fresh.moveBegunAt !== undefined) return false;
  return wasCreatedByUpdate(pair) && goesByRoom(service.spec, isRollback(service));
}

/**
 * Returns when the old task may stop. In an update the old task outlives the new task's monitor
 * period, so that a rollback finds it still running.
 */
function provedAt({ old, fresh }: Pair, { service, now }: SlotContext): number {
  const isLeaving = leavingSince(old) !== undefined;
  if (isLeaving || !wasCreatedByUpdate({ old, fresh })) return now;
  return (workedSince(fresh) ?? now) + updateConfigOf(service).monitorMs;
}

/**
 * Decides what follows a new task that ended before it took over. The restart policy says whether
 * to try again.
 */
function retryEnded(pair: Pair, context: SlotContext): SlotDecision {
  const { fresh } = pair;
  const { now, service } = context;
  const end = desire(fresh, TaskState.shutdown);
  if (!endedByItself(fresh)) return mayMove(fresh) ? retryElsewhere(pair, context) : { actions: [end] };
  // A new task that has done its work and ended with 0 takes over all the same. The leader may hear
  // of its start so late that its monitor period is over by then.
  if (findRenewal(fresh, service)?.taskId === fresh.id) return { actions: [stop(pair.old, context)] };
  const isEarly = measureWorkMs(fresh, now) <= updateConfigOf(service).monitorMs;
  if (isEarly && awaitsUpdateLoop(fresh, context)) return { actions: [] };
  // No attempt is left. The failed task stays wanted while the old task has to leave, because
  // ending the failed task would only begin the next move.
  if (!shouldRestart(fresh)) return { actions: canStay(pair.old, context) ? [end] : [] };
  // A task can fail while being prepared during its delay. Wait out the delay to avoid a hot loop.
  if (fresh.notBefore !== undefined && fresh.notBefore > now) return { actions: [], wakeAt: fresh.notBefore };
  const creation = successor(pair, context);
  const { specVersion } = creation.like === undefined ? service : fresh;
  const failures = failuresAfter(fresh, specVersion);
  const next = {
    ...creation,
    restarts: restartsAfter(fresh, specVersion, now),
    ...(failures === 0 ? {} : { failures }),
    notBefore: restartDueAt(fresh, now),
  };
  return { actions: [end, next] };
}

/** Replaces a new task that lost its node or must leave it. This does not count as a restart. */
function retryElsewhere(pair: Pair, context: SlotContext): SlotDecision {
  return { actions: [desire(pair.fresh, TaskState.shutdown), successor(pair, context)] };
}

function successor({ old, fresh }: Pair, { now, service }: SlotContext): Creation {
  const { restarts, handover, updateBegunAt, awaitedPorts, moveBegunAt, stopWait, notBefore = 0 } = fresh;
  return {
    kind: 'create',
    desired: TaskState.ready,
    restarts,
    notBefore: Math.max(now, notBefore),
    replaces: old.id,
    // A move keeps the old spec in every attempt: the new spec may wait, or have failed.
    ...(moveBegunAt !== undefined && !isSettled(fresh, service) && { like: fresh.id }),
    ...defined({ handover, updateBegunAt, awaitedPorts, moveBegunAt, stopWait }),
  };
}

/**
 * Whether the update loop has yet to count a failure of this new task. The slot waits for that
 * before it tries again, because the failure may end the update.
 */
export function awaitsUpdateLoop(fresh: Task, { service }: SlotContext): boolean {
  if (fresh.updateBegunAt === undefined || !isUpdating(service)) return false;
  if (updateConfigOf(service).failureAction === 'continue') return false;
  return service.updateProgress?.failed.includes(slotOf(fresh)) !== true;
}
