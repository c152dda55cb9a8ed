/**
 * Under start-first, a slot keeps its old release until the update's new task has taken over. An
 * old task that crashes or loses its node meanwhile gets a stand-in of its own release, beside the
 * new task. The two releases already run together, so that risks nothing new. Pure.
 */
import type { Task } from '../../../model/objects.ts';
import { isUpdated } from '../../../model/releases/update.ts';
import { TaskState } from '../../../model/task-state.ts';
import { isLiveOn, isWanted } from '../../../tasks/task.ts';
import { type Action, type Creation, desire, type SlotContext, type SlotDecision } from './action.ts';
import { replace } from './succession.ts';

/** Replaces an old task that has ended or is lost, by the usual rules, and starts its stand-in. */
export function keepOldRelease(old: Task, fresh: Task, context: SlotContext): SlotDecision {
  const { now, nodeOf } = context;
  if (!isLiveOn(old, nodeOf(old.nodeId))) {
    // A completed update starts no old code.
    if (isUpdated(context.service)) return { actions: [] };
    const { actions, ...waits } = replace(old, context);
    return { actions: actions.map((one) => (one.kind === 'create' ? standIn(one, fresh) : one)), ...waits };
  }
  if (old.desired !== TaskState.ready) return { actions: [] };
  const { notBefore = now } = old;
  return notBefore > now ? { actions: [], wakeAt: notBefore } : { actions: [desire(old, TaskState.running)] };
}

/**
 * Turns the creation into a stand-in for the old task. The stand-in is marked as a handover from
 * the new task, so that it may share the new task's node and volume.
 */
function standIn({ updateBegunAt: _, moveBegunAt: __, ...creation }: Creation, fresh: Task): Creation {
  return { ...creation, isStandIn: true, handover: 'start-first', replaces: fresh.id };
}

/** Removes the stand-ins after a takeover, because a slot's newest task decides what follows it. */
export function removeStandIns(inSlot: readonly Task[], winner: Task): readonly Action[] {
  return inSlot
    .slice(inSlot.indexOf(winner) + 1)
    .filter((task) => task.isStandIn === true && !isWanted(task) && task.specVersion < winner.specVersion)
    .map((task) => desire(task, TaskState.remove));
}
