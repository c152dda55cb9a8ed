/**
 * How a task leaves its node. Each cause records a `Leave` on the task with `askToLeave`, and the
 * orchestrator's `decideSlot` alone acts on that request, by the table in this file. Pure.
 */
import type { Leave, Task } from '../model/task.ts';

export interface LeaveRule {
  /** A request replaces one of lower priority. */
  readonly priority: number;
  /**
   * `tentative`: a successor gets one attempt beside the task, and the task stays if that fails.
   * `handover`: the task waits for its turn, and runs until its successor is ready, is stuck, or
   * has missed the progress deadline. `at-once`: the task stops, and its slot then gets a new task.
   */
  readonly order: 'tentative' | 'handover' | 'at-once';
}

export const leaveRules: Readonly<Record<Leave['reason'], LeaveRule>> = {
  // Nothing is wrong with the task's node, so the move must not cost a replica.
  rebalance: { priority: 1, order: 'tentative' },
  // The user wants the node empty, but has asked for no outage.
  drain: { priority: 2, order: 'handover' },
  // An eviction outranks a drain, because it still holds when the drain is cancelled.
  eviction: { priority: 3, order: 'handover' },
  // Whatever the task writes from now on would be left behind.
  volume: { priority: 4, order: 'at-once' },
};

export function leaveRuleOf({ leave }: Task): LeaveRule | undefined {
  return leave && leaveRules[leave.reason];
}

/** Returns since when the task has to leave, or undefined if it may stay. */
export function leavingSince(task: Task): number | undefined {
  return leaveRuleOf(task)?.order === 'tentative' ? undefined : task.leave?.since;
}

/** Whether a request for this reason would change anything. */
export function acceptsLeave(task: Task, reason: Leave['reason']): boolean {
  return leaveRules[reason].priority > (leaveRuleOf(task)?.priority ?? 0);
}
