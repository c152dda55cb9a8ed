/**
 * The slots of a service, and the tasks in them: one task fills a slot at a time, the others are
 * its history. Pure.
 */

import type { Service, Task } from '../model/objects.ts';
import { isJobSpec } from '../model/services/job.ts';
import { TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { isInSlot, isLiveOn, isWanted, type NodeFacts, type TaskFacts } from './task.ts';

/**
 * A number in replicated services and jobs; in global ones each node is a slot, named by its id.
 */
export type Slot = number | string;

export function slotOf({ pinned, nodeId, slot }: Pick<Task, 'pinned' | 'nodeId' | 'slot'>): Slot {
  return pinned === true ? nodeId : slot;
}

/** All tasks of the slot, oldest first. */
export function tasksInSlot(
  view: Pick<ClusterView, 'tasksOfSlot' | 'tasksOfNode'>,
  serviceId: string,
  slot: Slot,
): readonly Task[] {
  if (typeof slot === 'number') return view.tasksOfSlot(serviceId, slot);
  return [...view.tasksOfNode(slot)].filter((task) => task.serviceId === serviceId && task.pinned === true);
}

/** Returns a slot's key: `SERVICE/#NUMBER` or `SERVICE/@NODE`. */
export function slotKey(serviceId: string, slot: Slot): string {
  return typeof slot === 'number' ? `${serviceId}/#${slot}` : `${serviceId}/@${slot}`;
}

export function parseSlotKey(key: string): { readonly serviceId: string; readonly slot: Slot } {
  const at = key.lastIndexOf('/');
  const slot = key.slice(at + 2);
  return { serviceId: key.slice(0, at), slot: key[at + 1] === '#' ? Number(slot) : slot };
}

export function isGlobal({ spec: { Mode } }: Pick<Service, 'spec'>): boolean {
  return Mode.Global !== undefined || Mode.GlobalJob !== undefined;
}

export function isJob(service: Service): boolean {
  return isJobSpec(service.spec);
}

export interface SlotTasks<T = Task> {
  readonly slot: Slot;
  /** The slot's tasks without those marked for removal, oldest first. */
  readonly tasks: readonly T[];
  /** The newest running task. */
  readonly running: T | undefined;
  /** The node of the newest live task; empty: there is none. */
  readonly nodeId: string;
}

/** Groups tasks by their slots. `tasks` must be oldest first. */
export function slotsOf<T extends TaskFacts>(
  tasks: Iterable<T>,
  nodeOf: (id: string) => NodeFacts | undefined,
): readonly SlotTasks<T>[] {
  const slots = new Map<Slot, T[]>();
  for (const task of tasks) {
    if (!isInSlot(task)) continue;
    const slot = slotOf(task);
    const own = slots.get(slot);
    if (own === undefined) slots.set(slot, [task]);
    else own.push(task);
  }
  return Array.from(slots, ([slot, own]) => {
    const live = own.filter((task) => isLiveOn(task, nodeOf(task.nodeId)));
    const running = live.findLast((task) => task.status.state === TaskState.running);
    return { slot, tasks: own, running, nodeId: live.at(-1)?.nodeId ?? '' };
  });
}

/** The slot's newest wanted task, or else its newest task. */
export function currentTask<T extends Pick<TaskFacts, 'desired'>>(tasks: readonly T[]): T | undefined {
  return tasks.findLast(isWanted) ?? tasks.at(-1);
}
