/**
 * What a task is: one home for what managers, agents and clients ask about a task. This file says
 * how far a task is; the others know its slot, its name, whether it is up to date, and how many
 * tasks of a service run. So a forecast, the API and the orchestrator cannot disagree.
 *
 * Pure: tasks, services and nodes in, answers out. It never writes, and it never decides what
 * happens to a task.
 */
import type { Node, Task } from '../model/objects.ts';
import { isTerminal, TaskState } from '../model/task-state.ts';

/** What most questions need to know of a task. The tasks of the API have it, too. */
export interface TaskFacts {
  readonly slot: number;
  readonly pinned?: true;
  readonly nodeId: string;
  readonly desired: TaskState;
  readonly status: { readonly state: TaskState };
}

export interface NodeFacts {
  readonly status: { readonly state: string };
}

/** The managers want it to run or to complete, now or later. */
export function isWanted({ desired }: Pick<TaskFacts, 'desired'>): boolean {
  return desired <= TaskState.complete;
}

/** Wanted, and it has not ended. */
export function isLive(task: Pick<TaskFacts, 'desired' | 'status'>): boolean {
  return isWanted(task) && !isTerminal(task.status.state);
}

/** It waits for the scheduler, which chooses its node, or confirms the one that it belongs to. */
export function isPending(task: Task): boolean {
  return isWanted(task) && task.status.state === TaskState.pending;
}

/** A node has it, and it has not ended: it may run, and occupies resources, ports and addresses. */
export function isOnNode({ nodeId, status: { state } }: Task): boolean {
  return nodeId !== '' && state >= TaskState.assigned && !isTerminal(state);
}

/** Its node has started a container for it, which runs or has ended. */
export function hasContainer({ nodeId, status: { state } }: Task): boolean {
  return nodeId !== '' && state >= TaskState.starting && state !== TaskState.rejected;
}

/** Its node is down or removed. A node that is `unknown` or `disconnected` has lost nothing yet. */
export function isLost({ nodeId }: Pick<TaskFacts, 'nodeId'>, node: NodeFacts | undefined): boolean {
  return nodeId !== '' && (node === undefined || node.status.state === 'down');
}

/** Its node has it, and is not lost. Nothing waits for a task on a lost node. */
export function mayRunOn(task: Task, node: Node | undefined): boolean {
  return isOnNode(task) && !isLost(task, node);
}

/** Live, and its node is not lost: a task on a lost node may run or not. */
export function isLiveOn(task: TaskFacts, node: NodeFacts | undefined): boolean {
  return isLive(task) && !isLost(task, node);
}

export function isRunningOn(task: Task, node: Node | undefined): boolean {
  return task.status.state === TaskState.running && isLiveOn(task, node);
}

/** Its container exited or could not start. A task that was shut down, evicted or lost did not. */
export function endedByItself({ status: { state }, evictedAt }: Task): boolean {
  if (evictedAt !== undefined) return false;
  return state === TaskState.complete || state === TaskState.failed || state === TaskState.rejected;
}

/** Since when it has to leave its node, which drains or evicted it; undefined: it may stay. */
export function leavingSince({ evictedAt }: Task, node: Node | undefined): number | undefined {
  if (evictedAt !== undefined || node?.spec.Availability !== 'drain') return evictedAt;
  // Nodes drained by an older version have no `drainedAt`.
  return node.drainedAt ?? node.meta.updatedAt;
}

/** Not marked for removal: it belongs to its slot, at least as history. */
export function isKept({ desired }: Pick<TaskFacts, 'desired'>): boolean {
  return desired < TaskState.remove;
}

/** No node has the task, and it was stopped or belongs to a job, whose tasks end by themselves. */
export function isHistory(task: Task): boolean {
  return task.desired > TaskState.running && !isOnNode(task);
}

/** Only a record is left, which keeps its addresses until they may be used again. */
export function isRemnant(task: Task): boolean {
  return !isKept(task) && isTerminal(task.status.state);
}
