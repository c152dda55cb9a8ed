/**
 * Computes the actions that reconcile one slot: none in steady state. Pure.
 *
 * One task of a slot is kept. The others are history, are stopping, run until the new one takes
 * over (`handover.ts`), or stand by on a lost node in case it returns before the new one runs.
 */

import { defined } from '../../../lib/defined.ts';
import { stopGraceMs } from '../../../model/defaults.ts';
import { isBetweenRuns } from '../../../model/job.ts';
import type { Service, Task } from '../../../model/objects.ts';
import { openRun } from '../../../model/runs.ts';
import { drainLimitMs } from '../../../model/service-labels.ts';
import { isStopped } from '../../../model/stopped.ts';
import type { DesiredState } from '../../../model/task-state.ts';
import { isTerminal, TaskState } from '../../../model/task-state.ts';
import { isPaused, isUpdated } from '../../../model/update.ts';
import { leavingSince } from '../../../tasks/leave.ts';
import { isSetAside } from '../../../tasks/migration.ts';
import { slotOutcome, startsAfresh } from '../../../tasks/outcome.ts';
import { isWorking, workedSince } from '../../../tasks/proof.ts';
import { mayMove, shouldRestart } from '../../../tasks/restarts.ts';
import { isJob } from '../../../tasks/slot.ts';
import {
  endedByItself,
  isKept,
  isLost,
  isOnNode,
  isPending,
  isRunningOn,
  isWanted,
  mayRunOn,
} from '../../../tasks/task.ts';
import { isOutdated, isSettled } from '../../../tasks/up-to-date.ts';
import { ownsVolume } from '../../../tasks/volumes.ts';
import { failuresAfter, restartDueAt, restartsAfter } from '../restart-policy.ts';
import type { Action, Creation, SlotContext, SlotDecision } from './action.ts';
import { canStay, desire, stop } from './action.ts';
import { findFallback } from './fallback.ts';
import { decideHandover } from './handover.ts';
import { decideLeave, findInterrupted, leaveInTurn } from './leave.ts';
import { failoverAt, templateTaskOf } from './replacement.ts';

/** How long a new task waits for an old one beyond its drain delay and stop grace period. */
export const stopPatienceMs = 60_000;
/** The most tasks per slot that stay wanted on down nodes. */
const standbyMax = 2;

/**
 * The goal for a slot. `keep`: run one task, and restart it according to the policy. `pause`: keep
 * existing tasks but create none. `stop`: shut tasks down and keep them as history. `remove`:
 * remove all tasks.
 */
export type Intent = 'keep' | 'pause' | 'stop' | 'remove';

/**
 * Decides which tasks of a slot to create, start, stop or remove, and what the slot waits for.
 * `tasks`: all tasks of the slot, oldest first.
 */
export function decideSlot(tasks: readonly Task[], context: SlotContext, intent: Intent): SlotDecision {
  const { service, nodeOf } = context;
  const orphans = tasks.filter(
    (task) => task.nodeId !== '' && !isTerminal(task.status.state) && nodeOf(task.nodeId) === undefined,
  );
  const kept = tasks.filter(isKept);
  const outdated = kept.filter((task) => task.jobIteration !== service.jobStatus?.iteration);
  const current = kept.filter((task) => !outdated.includes(task));
  const { actions, ...waits } = decide(current, tasks, context, intent);
  return {
    actions: [
      ...orphans.map((task): Action => ({ kind: 'orphan', taskId: task.id })),
      ...outdated.flatMap((task) => retire(task, context)),
      ...actions,
    ],
    ...waits,
  };
}

/** A task of an earlier execution is removed, unless it is the record of a scheduled job's run. */
function retire(task: Task, context: SlotContext): readonly Action[] {
  const isRecord = context.service.jobStatus?.schedule?.runs.some(({ iteration }) => iteration === task.jobIteration);
  if (isRecord !== true) return [desire(task, TaskState.remove)];
  return isWanted(task) ? [stop(task, context)] : [];
}

/** The first case that applies decides. `kept`: the tasks that belong to the slot. */
function decide(kept: readonly Task[], tasks: readonly Task[], context: SlotContext, intent: Intent): SlotDecision {
  // The slot was scaled away, or its node is gone.
  if (intent === 'remove') return { actions: kept.map((task) => desire(task, TaskState.remove)) };

  const wanted = kept.filter(isWanted);
  const isDone = isJob(context.service) && kept.some((task) => task.status.state === TaskState.complete);
  // The slot stays, but nothing is to run in it.
  if (intent === 'stop' || isDone || isBetweenRuns(context.service) || isStopped(context.service)) {
    // Leave completed tasks alone: they record the job's progress.
    const running = wanted.filter((task) => task.status.state !== TaskState.complete);
    return { actions: running.map((task) => stop(task, context)) };
  }

  // These requests wait neither for a turn nor for a node that is down.
  const interrupted = intent === 'keep' ? findInterrupted(wanted, context) : undefined;
  const leaving = decideLeave(wanted, context, interrupted && successorAfterStop(interrupted, context));
  if (leaving.length > 0) return { actions: leaving };

  // An update leaves the run of a scheduled job alone, but may be just what its task waits for.
  const stale = isJob(context.service)
    ? wanted.filter((task) => isPending(task) && !isSettled(task, context.service))
    : [];
  if (stale.length > 0) return { actions: stale.map((task) => desire(task, TaskState.remove)) };

  // Two tasks are wanted on purpose while one takes over from the other.
  const handover = decideHandover(kept, context);
  if (handover !== undefined) {
    // A further attempt waits until the node takes tasks again.
    const mustWait = intent === 'pause' && handover.actions.some(({ kind }) => kind === 'create');
    return mustWait ? { actions: [] } : handover;
  }

  // One task is enough, and needs no replacement if it can stay.
  const best = pickBest(wanted, context);
  if (best !== undefined) {
    const others = stopOthers(wanted, best, context);
    const { actions, wakeAt } = startIfDue(best, tasks, context);
    return { actions: [...others, ...actions], ...defined({ wakeAt }) };
  }

  // The node takes no new task, or the run may have been made before the restore.
  if (intent === 'pause' || openRun(context.service.jobStatus?.schedule)?.isRestored) return { actions: [] };

  // A task that still serves must hand over, even if a newer one is a standby on a dead node.
  const serving = wanted.findLast((task) => isRunningOn(task, context.nodeOf(task.nodeId)));

  // The new release could not start here, and the old task is gone.
  const ran = serving === undefined ? findFallback(kept, context) : undefined;
  if (ran !== undefined) {
    // Another attempt would keep the slot down beyond the pause.
    if (!isPaused(context.service)) return { actions: [] };
    const stops = wanted.filter((task) => !mayReturn(task, context)).map((task) => stop(task, context));
    return { actions: [...stops, successorAfterStop(ran, context)] };
  }

  const last = serving ?? wanted.at(-1);
  if (last === undefined) return { actions: fillEmptySlot(kept, context) };
  const { actions, ...waits } = replace(last, context);
  return { actions: [...actions, ...stopOthers(wanted, last, context)], ...waits };
}

/**
 * Chooses among the tasks that can stay. It prefers an up-to-date task, then a working one, then
 * the newest.
 */
function pickBest(wanted: readonly Task[], context: SlotContext): Task | undefined {
  const { service, view, nodeOf } = context;
  // A failed update must not replace the task that returns with its node and its volume.
  const keepsOld = wanted.length > 1 && isPaused(service) && ownsVolume(view, service.spec);
  const rank = (task: Task) =>
    (keepsOld || isOutdated(task, service, nodeOf(task.nodeId)) ? 0 : 2) + (isWorking(task) ? 1 : 0);
  let best: Task | undefined;
  for (const task of wanted) {
    if (canStay(task, context) && (best === undefined || rank(task) >= rank(best))) best = task;
  }
  return best;
}

/** Stops all tasks except `chosen` and the newest standby tasks on down nodes. */
function stopOthers(wanted: readonly Task[], chosen: Task, context: SlotContext): readonly Action[] {
  const others = wanted.filter((task) => task !== chosen);
  // A host that has shut down would boot with both, and start them on the same volume.
  const isBeside = ({ nodeId }: Task) => nodeId === chosen.nodeId && !isLost(chosen, context.nodeOf(nodeId));
  const standby = others.filter((task) => mayReturn(task, context) && !isBeside(task)).slice(-standbyMax);
  return others.filter((task) => !standby.includes(task)).map((task) => stop(task, context));
}

/** It ran when its node went down, and could continue if the node returned. */
function mayReturn(task: Task, { service, view, nodeOf }: SlotContext): boolean {
  const node = nodeOf(task.nodeId);
  if (node === undefined || !isLost(task, node) || task.status.state !== TaskState.running) return false;
  return leavingSince(task) === undefined && (!isOutdated(task, service, node) || ownsVolume(view, service.spec));
}

/**
 * A delayed task starts after its delay, once every other task of the slot has stopped or has
 * passed its stop deadline.
 */
function startIfDue(task: Task, tasks: readonly Task[], context: SlotContext): SlotDecision {
  if (task.desired !== TaskState.ready) return { actions: [] };
  // This attempt of a migration was prepared before the rollback. Placement holds the next one.
  if (isOnNode(task) && isSetAside(context.view, context.service)) return { actions: [stop(task, context)] };
  const { now } = context;
  const { notBefore = now } = task;
  const others = tasks.filter((other) => other !== task && mayRunOn(other, context.nodeOf(other.nodeId)));
  const dueAt = notBefore > now ? notBefore : Math.max(now, ...others.map((other) => stopsBy(other, now)));
  return dueAt > now ? { actions: [], wakeAt: dueAt } : { actions: [{ kind: 'start', taskId: task.id }] };
}

/** The task's stop deadline, counted from now if its stop has not been requested yet. */
function stopsBy({ stopAskedAt, spec, serviceLabels }: Task, now: number): number {
  return (stopAskedAt ?? now) + drainLimitMs(serviceLabels) + stopGraceMs(spec) + stopPatienceMs;
}

/**
 * No task is wanted: the slot is new, its task was removed, or the restart policy allows no more
 * attempts.
 */
function fillEmptySlot(kept: readonly Task[], context: SlotContext): readonly Action[] {
  const last = kept.at(-1);
  // No earlier task decides what the next one may do.
  if (last === undefined || startsAfresh(last, context.service.startVersion)) {
    const like = templateTaskOf(context.view, context.service, context.now)?.id;
    return [{ kind: 'create', desired: goalOf(context.service), restarts: [], ...defined({ like }) }];
  }
  // It has completed, or the restart policy has given it up.
  if (slotOutcome(kept) !== 'open') return [];
  // A failed update may have left a later task that never ran. A move must not start its spec.
  const ran = kept.findLast((task) => task.runningSince !== undefined);
  return [successorAfterStop(ran?.leave?.reason === 'volume' ? ran : last, context)];
}

function successorAfterStop(last: Task, context: SlotContext): Creation {
  return successor(last, context, mayRunOn(last, context.nodeOf(last.nodeId)) ? { after: last } : {});
}

/** Decides what happens to the slot's task when it cannot continue, and which task replaces it. */
function replace(last: Task, context: SlotContext): SlotDecision {
  const { now, service, nodeOf } = context;
  const { notBefore = now } = last;
  const isDelayed = last.desired === TaskState.ready && notBefore > now;
  const node = nodeOf(last.nodeId);
  const end = desire(last, TaskState.shutdown);

  if (isTerminal(last.status.state)) {
    // An evicted or orphaned task is replaced at once, without counting as a restart.
    if (!endedByItself(last)) return { actions: mayMove(last) ? [end, successor(last, context)] : [end] };
    // The restart policy gives the slot up.
    if (!shouldRestart(last)) return { actions: [end] };
    // A task can fail while being prepared during its delay. Wait out the delay to avoid a hot
    // loop.
    if (isDelayed) return { actions: [], wakeAt: notBefore };
    return { actions: [end, successor(last, context, { dueAt: restartDueAt(last, now), counts: true })] };
  }

  if (isLost(last, node)) {
    const dueAt = node === undefined ? now : failoverAt(last, node, service);
    // Its host shuts down, and may be back soon with its data.
    if (dueAt === undefined) return { actions: [] };
    // The failover delay gives the node time to return.
    if (dueAt > now) return { actions: [], wakeAt: dueAt };
    // It gets no successor, so it stays wanted for as long as its node may return.
    if (!mayMove(last)) return { actions: node === undefined ? [end] : [] };
    // Draining a braked node says that it will not return.
    const isBraked = node?.status.braked === true && leavingSince(last) === undefined;
    if (isBraked && context.turn !== 'brake') return { actions: [], queue: 'brake' };
    const next = successor(last, context, isDelayed ? { dueAt: notBefore } : {});
    return { actions: mayReturn(last, context) ? [next] : [end, next] };
  }

  // It was asked to leave its node.
  return leaveInTurn(last, successor(last, context, { after: last }), context);
}

interface Succession {
  readonly dueAt?: number;
  /** A task that has to stop first. */
  readonly after?: Task;
  /** Whether the replacement counts as a restart. */
  readonly counts?: boolean;
}

function successor(last: Task, context: SlotContext, { dueAt, after, counts }: Succession = {}): Creation {
  const { service, now } = context;
  // The slot keeps its spec until the update reaches it. One that has completed does not come back.
  const awaitsUpdate = !isJob(service) && !isUpdated(service) && !isSettled(last, service);
  const alike = awaitsUpdate && isOutdated(last, service, context.nodeOf(last.nodeId));
  const specVersion = alike ? last.specVersion : service.specVersion;
  const isSame = last.specVersion === specVersion;
  const restarts = counts === true ? restartsAfter(last, specVersion, now) : isSame ? last.restarts : [];
  const failures = counts === true ? failuresAfter(last, specVersion) : isSame ? (last.failures ?? 0) : 0;
  const waits = (dueAt ?? now) > now || after !== undefined;
  return {
    kind: 'create',
    desired: waits ? TaskState.ready : goalOf(service),
    restarts,
    ...(failures === 0 ? {} : { failures }),
    ...(alike ? { like: last.id } : {}),
    ...(isSame ? begunAfter(last, now) : {}),
    ...(waits ? { notBefore: dueAt ?? now } : {}),
    ...defined({ replaces: after?.id, moveBegunAt: last.runningSince === undefined ? last.moveBegunAt : undefined }),
  };
}

/** If the update's task has worked, its successor owes nothing, and gets a fresh deadline. */
function begunAfter(last: Task, now: number): Pick<Creation, 'updateBegunAt' | 'awaitedPorts'> {
  const { updateBegunAt, awaitedPorts } = last;
  if (updateBegunAt === undefined) return {};
  return workedSince(last) === undefined ? { updateBegunAt, ...defined({ awaitedPorts }) } : { updateBegunAt: now };
}

/** Returns the desired state of a started task: `complete` for jobs, otherwise `running`. */
export function goalOf(service: Service): DesiredState {
  return isJob(service) ? TaskState.complete : TaskState.running;
}
