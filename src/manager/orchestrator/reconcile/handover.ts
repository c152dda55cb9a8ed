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
import { ownLabels } from '../../../model/service-labels.ts';
import { isTerminal, TaskState } from '../../../model/task-state.ts';
import { isPaused, isUpdating, updateConfigOf } from '../../../model/update.ts';
import { leavingSince } from '../../../tasks/leave.ts';
import { listOwedPorts, workedSince } from '../../../tasks/proof.ts';
import { findRenewal } from '../../../tasks/renewal.ts';
import { mayMove, shouldRestart } from '../../../tasks/restarts.ts';
import { isServing, listOpenPorts, listRefusedPorts } from '../../../tasks/serving.ts';
import { slotOf } from '../../../tasks/slot.ts';
import { awaitsMove, endedByItself, isLost, isWanted, waitOf } from '../../../tasks/task.ts';
import { isOutdated, isSettled } from '../../../tasks/up-to-date.ts';
import { measureWorkMs } from '../../../tasks/worked.ts';
import { findFailedMove } from '../../../volumes/moves.ts';
import { failuresAfter, restartDueAt, restartsAfter } from '../restart-policy.ts';
import type { Action, Creation, SlotContext, SlotDecision } from './action.ts';
import { canStay, desire, stop } from './action.ts';
import { keepOldRelease } from './old-release.ts';
import { mayServeUnseen, mayTakeOver, type Pair, type Roles, wasCreatedByUpdate } from './roles.ts';

/** How long a task that has to leave its node stays although its successor is stuck. In ms. */
export const drainPatienceMs = 30_000;
const stuckAfterFailures = 3;

/** Whether a handover cannot go on: no node takes the new task, or its attempts keep failing. */
export function isStuck(fresh: Task): boolean {
  const wait = waitOf(fresh);
  // A move may take hours, but it comes to an end by itself.
  if (wait !== undefined) return wait.code !== 'move';
  return (fresh.failures ?? 0) >= stuckAfterFailures || (endedByItself(fresh) && !shouldRestart(fresh));
}

/** Returns when a move stops waiting for a new task that is merely slow. */
export function moveDeadline(begunAt: number, { spec }: Service): number {
  return begunAt + ownLabels.progressDeadline.read(spec.Labels);
}

/**
 * Decides the next step of a handover from an old task to a new one, and stops the slot's other
 * tasks. `kept`: the tasks that belong to the slot, oldest first. Undefined: no handover is under
 * way.
 */
export function decideHandover(kept: readonly Task[], roles: Roles, context: SlotContext): SlotDecision | undefined {
  const { old, fresh, standby, isHandover } = roles;
  if (!isHandover || old === undefined || fresh === undefined) return undefined;
  const pair = { old, fresh };
  const others = kept.filter((task) => isWanted(task) && ![old, fresh, standby].includes(task));
  const { actions, ...waits } = decideBoth(pair, context);
  return { actions: [...others.map((task) => stop(task, context)), ...recordPair(pair), ...actions], ...waits };
}

/**
 * Placement lets two tasks share a volume or a place only if one names the other. The task that the
 * new one was created for may have given way to another of the old release.
 */
function recordPair({ old, fresh }: Pair): readonly Action[] {
  const isRecorded = fresh.replaces === old.id || old.replaces === fresh.id;
  return isRecorded ? [] : [{ kind: 'pair', taskId: fresh.id, replaces: old.id }];
}

/** One side acts at a time, because a slot gets at most one new task in a write. */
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

/** The first case that applies decides. */
function decidePair(pair: Pair, context: SlotContext): SlotDecision {
  const { old, fresh } = pair;
  const { now, service } = context;
  // The old task has opened a port since the handover began, or the new one has closed it again.
  const ports = listRefusedPorts(fresh, listOpenPorts(old)).filter((port) => !listOwedPorts(fresh).includes(port));
  if (ports.length > 0) return { actions: [{ kind: 'await', taskId: fresh.id, ports }] };

  // The old task need not go, so the new one has to prove itself.
  if (fresh.rebalancesTo !== undefined && canStay(old, context)) return decideRebalancing(pair, context);

  // A paused update stops its new tasks that do not serve yet.
  const serves = mayTakeOver(pair, context);
  if (wasCreatedByUpdate(pair) && !serves && isPaused(service)) {
    // One on a silent node stands by until the old release serves again, or has to move.
    const stopsAt = !isServing(old) && mayServeUnseen(fresh, context) ? givesUpAt(pair, context) : now;
    return stopsAt > now ? wakeBy({ actions: [] }, stopsAt) : { actions: [stop(fresh, context)] };
  }

  // The update was taken back, or only the placement has changed since a move began. No update
  // replaces the new task, because the old one meets the spec, so the move begins again.
  const isCurrent = (task: Task) => !isOutdated(task, service, context.nodeOf(task.nodeId));
  if (!isCurrent(fresh) && isCurrent(old)) return { actions: [stop(fresh, context)] };

  // A task that has to leave does not wait for its successor for ever.
  const leavesAt = serves ? Number.POSITIVE_INFINITY : givesUpAt(pair, context);
  if (leavesAt <= now) return { actions: [stop(old, context)] };

  return wakeBy(proceed(pair, context), leavesAt);
}

/** Nothing forces a rebalancing, so its new task gets one attempt, and has to prove itself. */
function decideRebalancing({ old, fresh }: Pair, context: SlotContext): SlotDecision {
  const { now, service, nodeOf } = context;
  const giveUp = { actions: [desire(fresh, TaskState.shutdown)] };
  const isElsewhere = fresh.nodeId !== '' && fresh.nodeId !== fresh.rebalancesTo;
  // It has failed, or the move would not even out the nodes.
  if (!canStay(fresh, context) || fresh.status.unhealthy || isStuck(fresh) || isElsewhere) return giveUp;
  const deadline = moveDeadline(fresh.meta.createdAt, service);
  // It may take as long to start as in an update.
  if (!mayTakeOver({ old, fresh }, context)) return deadline <= now ? giveUp : wakeBy({ actions: [] }, deadline);
  // A crash soon after the start must find the old task still running.
  const at = (workedSince(fresh) ?? 0) + updateConfigOf(service).monitorMs;
  if (at > now) return { actions: [], wakeAt: at };
  // A node that is not connected cannot report such a crash.
  return { actions: nodeOf(fresh.nodeId)?.status.state === 'ready' ? [stop(old, context)] : [] };
}

/** A user who drains a node wants it empty, whether or not the task can run elsewhere. */
function givesUpAt(pair: Pair, context: SlotContext): number {
  const { old, fresh } = pair;
  const { service, view, nodeOf } = context;
  const since = leavingSince(old);
  // The drain was cancelled, and its request is about to be withdrawn.
  if (old.leave?.reason === 'drain' && nodeOf(old.nodeId)?.spec.Availability !== 'drain')
    return Number.POSITIVE_INFINITY;
  // The move of its volume stops it, when little is left to copy.
  if (since === undefined || awaitsMove(fresh)) return Number.POSITIVE_INFINITY;
  // Its volume could not follow, so stopping it would only cause an outage.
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
    // It alone serves, so it takes over first, and then leaves as any task does.
    if (isServing(fresh) && !isServing(old)) return { actions: [stop(old, context)] };
    // The fault is its node's, and costs no attempt.
    return retryElsewhere(pair, context);
  }
  // The restart delay of an earlier attempt has not passed.
  if (fresh.notBefore !== undefined && fresh.notBefore > now) return { actions: [], wakeAt: fresh.notBefore };
  // The outage is shortest once the image is pulled and the container made.
  if (fresh.handover === 'stop-first')
    return { actions: fresh.status.state >= TaskState.ready ? [stop(old, context)] : [] };
  // A further attempt was created without being started.
  if (fresh.desired < TaskState.running) return { actions: [desire(fresh, TaskState.running)] };
  // It is not healthy yet, or a port is still closed.
  if (!mayTakeOver(pair, context)) return { actions: [] };
  const at = provedAt(pair, context);
  return at > now ? { actions: [], wakeAt: at } : { actions: [stop(old, context)] };
}

/**
 * When the old task may stop. In an update it outlives the new task's monitor period, so that a
 * rollback finds it still running.
 */
function provedAt({ old, fresh }: Pair, { service, now }: SlotContext): number {
  const isLeaving = leavingSince(old) !== undefined;
  if (isLeaving || !wasCreatedByUpdate({ old, fresh })) return now;
  return (workedSince(fresh) ?? now) + updateConfigOf(service).monitorMs;
}

/** The new task terminated before it took over. The restart policy decides whether to retry. */
function retryEnded(pair: Pair, context: SlotContext): SlotDecision {
  const { fresh } = pair;
  const { now, service } = context;
  const end = desire(fresh, TaskState.shutdown);
  if (!endedByItself(fresh)) return mayMove(fresh) ? retryElsewhere(pair, context) : { actions: [end] };
  // The leader may hear of a task's start so late that its monitor period is over by then.
  if (findRenewal(fresh, service)?.taskId === fresh.id) return { actions: [stop(pair.old, context)] };
  const isEarly = measureWorkMs(fresh, now) <= updateConfigOf(service).monitorMs;
  if (isEarly && awaitsUpdateLoop(fresh, context)) return { actions: [] };
  // Ending the last attempt of a move would only begin the next move.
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
    // A move keeps the old spec in every attempt: the new one may be held, or have failed.
    ...(moveBegunAt !== undefined && !isSettled(fresh, service) && { like: fresh.id }),
    ...defined({ handover, updateBegunAt, awaitedPorts, moveBegunAt, stopWait }),
  };
}

/** The update loop decides first whether this failure ends the update. */
export function awaitsUpdateLoop(fresh: Task, { service }: SlotContext): boolean {
  if (fresh.updateBegunAt === undefined || !isUpdating(service)) return false;
  if (updateConfigOf(service).failureAction === 'continue') return false;
  return service.updateProgress?.failed.includes(slotOf(fresh)) !== true;
}
