/**
 * Under start-first, a slot keeps its old release until the update's new task has taken over. An
 * old task that crashes or loses its node meanwhile gets a stand-in of its own release, beside the
 * new task. The two releases already run together, so that risks nothing new. Pure.
 */
import type { Task } from '../../../model/objects.ts';
import { TaskState } from '../../../model/task-state.ts';
import { isServing, isServingOn } from '../../../tasks/serving.ts';
import { isLiveOn, isLost, isWanted } from '../../../tasks/task.ts';
import { isOutdated } from '../../../tasks/up-to-date.ts';
import { type Action, type Creation, desire, type SlotContext, type SlotDecision } from './action.ts';
import { replace } from './succession.ts';

type Nodes = Pick<SlotContext, 'nodeOf'>;

/**
 * Lists the wanted tasks of earlier releases, if a start-first update has put `fresh` beside them.
 */
export function listOldTasks(fresh: Task, kept: readonly Task[]): readonly Task[] {
  const { handover, updateBegunAt, moveBegunAt, specVersion } = fresh;
  if (handover !== 'start-first' || updateBegunAt === undefined || moveBegunAt !== undefined) return [];
  return kept.filter((task) => isWanted(task) && task.specVersion < specVersion);
}

/** Picks the task that is nearest to serving. */
export function pickOldTask(tasks: readonly Task[], { nodeOf }: Nodes): Task | undefined {
  const live = tasks.filter((task) => isLiveOn(task, nodeOf(task.nodeId)));
  const started = live.filter(({ status }) => status.state === TaskState.running);
  return started.findLast((task) => isServing(task)) ?? started.at(-1) ?? live.at(-1) ?? tasks.at(-1);
}

/** Finds a task that served when its node fell silent, and may be back before `old` serves. */
export function findStandby(tasks: readonly Task[], old: Task, { nodeOf }: Nodes): Task | undefined {
  if (isServing(old)) return undefined;
  return tasks.findLast((task) => {
    const node = nodeOf(task.nodeId);
    return node !== undefined && isLost(task, node) && isServing(task);
  });
}

/**
 * Lists the tasks that go because a later change has overtaken their update in mid-handover. That
 * is the new task, which has not passed its monitor period, unless it alone serves.
 */
export function listOvertaken(kept: readonly Task[], context: Nodes & Pick<SlotContext, 'service'>): readonly Task[] {
  const { service, nodeOf } = context;
  const fresh = kept.findLast((task) => isWanted(task) && listOldTasks(task, kept).length > 0);
  if (fresh === undefined || !isOutdated(fresh, service, nodeOf(fresh.nodeId))) return [];
  const old = listOldTasks(fresh, kept);
  // A task on a silent node may still serve, which is more than one that has crashed does.
  const rank = (task: Task) => Number(isServing(task)) + Number(isServingOn(task, nodeOf(task.nodeId)));
  return old.every((task) => rank(task) < rank(fresh)) ? old : [fresh];
}

/** Replaces an old task that has ended or is lost, by the usual rules, and starts its stand-in. */
export function keepOldRelease(old: Task, fresh: Task, context: SlotContext): SlotDecision {
  const { now, nodeOf } = context;
  if (!isLiveOn(old, nodeOf(old.nodeId))) {
    const { actions, ...waits } = replace(old, context);
    return { actions: actions.map((one) => (one.kind === 'create' ? standIn(one, fresh) : one)), ...waits };
  }
  if (old.desired !== TaskState.ready) return { actions: [] };
  const { notBefore = now } = old;
  return notBefore > now ? { actions: [], wakeAt: notBefore } : { actions: [desire(old, TaskState.running)] };
}

/** As a handover, it may share the new task's node and volume. */
function standIn({ updateBegunAt: _, moveBegunAt: __, ...creation }: Creation, fresh: Task): Creation {
  return { ...creation, isStandIn: true, handover: 'start-first', replaces: fresh.id };
}

/** Removes the stand-ins after a takeover, because a slot's newest task decides what follows it. */
export function removeStandIns(kept: readonly Task[], winner: Task): readonly Action[] {
  return kept
    .slice(kept.indexOf(winner) + 1)
    .filter((task) => task.isStandIn === true && !isWanted(task) && task.specVersion < winner.specVersion)
    .map((task) => desire(task, TaskState.remove));
}
