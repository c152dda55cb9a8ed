/**
 * What can happen to the tasks of one slot, as data: decisions return it, and `apply.ts` writes it.
 */
import type { Node, Service, Task, UpdateOrder } from '../../../model/objects.ts';
import type { DesiredState } from '../../../model/task-state.ts';
import { isTerminal, TaskState } from '../../../model/task-state.ts';
import type { Slot } from '../../../tasks/slot.ts';
import { isLost, leavingSince } from '../../../tasks/task.ts';

export interface Creation {
  readonly kind: 'create';
  readonly desired: DesiredState;
  readonly restarts: readonly number[];
  readonly failures?: number;
  /**
   * Copied from this task instead of the service: only the update loop brings a slot to a new spec.
   */
  readonly like?: string;
  readonly notBefore?: number;
  readonly replaces?: string;
  readonly handover?: UpdateOrder;
  readonly updateBegunAt?: number;
}

export type Action =
  | Creation
  | { readonly kind: 'desire'; readonly taskId: string; readonly desired: DesiredState }
  /** The task has waited long enough: it may start. */
  | { readonly kind: 'start'; readonly taskId: string }
  /** Its node was removed, so no agent will report that it stopped. */
  | { readonly kind: 'orphan'; readonly taskId: string };

/** No actions: the slot is as it should be. */
export interface SlotDecision {
  readonly actions: readonly Action[];
  /** When to look again although nothing happened. */
  readonly wakeAt?: number;
}

export interface SlotContext {
  readonly now: number;
  readonly service: Service;
  readonly slot: Slot;
  nodeOf(id: string): Node | undefined;
}

export function desire(task: Task, desired: DesiredState): Action {
  return { kind: 'desire', taskId: task.id, desired };
}

/** Whether the task can keep running: it has not ended, and its node is up and still suits it. */
export function canStay(task: Task, { nodeOf }: Pick<SlotContext, 'nodeOf'>): boolean {
  const node = nodeOf(task.nodeId);
  if (isTerminal(task.status.state) || isLost(task, node)) return false;
  return node?.status.state !== 'ready' || leavingSince(task, node) === undefined;
}

/**
 * A task that never ran leaves no history. If it could not run because of its node, it does, in
 * updates as well: SwarmKit shuts such tasks down and keeps them.
 */
export function stop(task: Task, context: Pick<SlotContext, 'nodeOf'>): Action {
  const isUnused = task.status.state < TaskState.running && canStay(task, context);
  return desire(task, isUnused ? TaskState.remove : TaskState.shutdown);
}
