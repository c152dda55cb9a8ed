/** Which task follows one that has ended, is lost or has to leave, and when. Pure. */

import { defined } from '../../../lib/defined.ts';
import type { Service, Task } from '../../../model/objects.ts';
import { isUpdated, updateConfigOf } from '../../../model/releases/update.ts';
import type { DesiredState } from '../../../model/task-state.ts';
import { isTerminal, TaskState } from '../../../model/task-state.ts';
import { leavingSince } from '../../../tasks/leave.ts';
import { workedSince } from '../../../tasks/ports/awaited-ports.ts';
import { findRenewal } from '../../../tasks/renewal.ts';
import { mayMove, shouldRestart } from '../../../tasks/restarts.ts';
import { isServing } from '../../../tasks/serving.ts';
import { isJob } from '../../../tasks/slot.ts';
import { endedByItself, isLost, mayRunOn } from '../../../tasks/task.ts';
import { isOutdated, isSettled } from '../../../tasks/up-to-date.ts';
import { ownsVolume } from '../../../volumes/ownership.ts';
import { failuresAfter, restartDueAt, restartsAfter } from '../restart-policy.ts';
import { type Creation, desire, type SlotContext, type SlotDecision } from './action.ts';
import { leaveInTurn } from './leave.ts';
import { failoverAt } from './replacement.ts';

/**
 * Whether the task ran when its node went down, and could continue if the node returned. `next`:
 * the task that its slot goes on with meanwhile.
 */
export function mayReturn(task: Task, { service, view, nodeOf }: SlotContext, next = task): boolean {
  const node = nodeOf(task.nodeId);
  if (node === undefined || !isLost(task, node) || task.status.state !== TaskState.running) return false;
  if (leavingSince(task) !== undefined) return false;
  if (!isOutdated(task, service, node) || ownsVolume(view, service.spec) || coversFor(task, next, service)) return true;
  // An outdated task may return only if the update has not got past its slot, and lets both
  // releases run together.
  const awaitsUpdate = isOutdated(next, service, nodeOf(next.nodeId)) && !isUpdated(service);
  return awaitsUpdate && updateConfigOf(service).order === 'start-first';
}

/**
 * Whether `task` serves while its replacement of the same release does not, under start-first. A
 * constraint that has ruled out its node meanwhile is then no reason to stop it at once.
 */
export function coversFor(task: Task, next: Task, service: Service): boolean {
  if (task.specVersion !== next.specVersion || !isServing(task) || isServing(next)) return false;
  return updateConfigOf(service).order === 'start-first';
}

export function successorAfterStop(last: Task, context: SlotContext): Creation {
  return successor(last, context, mayRunOn(last, context.nodeOf(last.nodeId)) ? { after: last } : {});
}

/** Decides what happens to the slot's task when it cannot continue, and which task replaces it. */
export function replace(last: Task, context: SlotContext): SlotDecision {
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
    // The task's host shuts down, and may be back soon with its data.
    if (dueAt === undefined) return { actions: [] };
    // The failover delay gives the node time to return.
    if (dueAt > now) return { actions: [], wakeAt: dueAt };
    // A task that may not move gets no successor, so it stays wanted while its node may return.
    if (!mayMove(last)) return { actions: node === undefined ? [end] : [] };
    // The brake does not hold a task that was asked to leave: draining a braked node says that the
    // node will not return.
    const isBraked = node?.status.braked === true && leavingSince(last) === undefined;
    if (isBraked && context.turn !== 'brake') return { actions: [], queue: 'brake' };
    const next = successor(last, context, isDelayed ? { dueAt: notBefore } : {});
    return { actions: mayReturn(last, context) ? [next] : [end, next] };
  }

  // The task has not ended and is not lost, so it was asked to leave its node.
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
  // The slot keeps its spec until the update reaches it. An update that has completed will not come
  // back to it, so the successor then gets the service's spec.
  const awaitsUpdate = !isJob(service) && !isUpdated(service) && !isSettled(last, service);
  const alike = awaitsUpdate && isOutdated(last, service, context.nodeOf(last.nodeId));
  const specVersion = alike ? last.specVersion : service.specVersion;
  const isSame = last.specVersion === specVersion;
  const restarts = counts === true ? restartsAfter(last, specVersion, now) : isSame ? last.restarts : [];
  const failures = counts === true ? failuresAfter(last, specVersion) : isSame ? (last.failures ?? 0) : 0;
  const renews = findRenewal(last, service);
  // A task that is cut off in its work is replaced, and not renewed.
  const isCutOff = last.runningSince !== undefined && !endedByItself(last);
  const waits = (dueAt ?? now) > now || after !== undefined;
  return {
    kind: 'create',
    desired: waits ? TaskState.ready : goalOf(service),
    restarts,
    ...(failures === 0 ? {} : { failures }),
    ...(alike ? { like: last.id } : {}),
    ...(isSame || isAwaitedByUpdate(last, context) ? begunAfter(last, now) : {}),
    ...(renews !== undefined && !isCutOff && (alike || isSettled(last, service)) && { renews }),
    ...(waits ? { notBefore: dueAt ?? now } : {}),
    ...defined({ replaces: after?.id, moveBegunAt: last.runningSince === undefined ? last.moveBegunAt : undefined }),
  };
}

/**
 * Whether the running update still waits for the task's release to work. The task may be of an
 * earlier version of the spec, if only the placement has changed since.
 */
function isAwaitedByUpdate(task: Task, { service, nodeOf }: SlotContext): boolean {
  if (service.updateStatus?.state !== 'updating' || workedSince(task) !== undefined) return false;
  return !isOutdated(task, service, nodeOf(task.nodeId));
}

/**
 * Returns the record of the update that the successor of `last` takes over. If `last` has worked,
 * the successor owes no ports, and gets a fresh deadline.
 */
function begunAfter(last: Task, now: number): Pick<Creation, 'updateBegunAt' | 'awaitedPorts' | 'stopWait'> {
  const { updateBegunAt, awaitedPorts, stopWait } = last;
  if (updateBegunAt === undefined) return {};
  return workedSince(last) === undefined
    ? { updateBegunAt, ...defined({ awaitedPorts, stopWait }) }
    : { updateBegunAt: now };
}

/** Returns the desired state of a started task: `complete` for jobs, otherwise `running`. */
export function goalOf(service: Service): DesiredState {
  return isJob(service) ? TaskState.complete : TaskState.running;
}
