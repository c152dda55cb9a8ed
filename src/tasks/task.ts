/**
 * Task predicates shared by managers, agents and clients, so that they cannot disagree. This file
 * covers the lifecycle; its siblings cover slots, names, counts and spec comparison.
 *
 * Pure. The folder only describes tasks; the orchestrator decides what happens to them.
 */
import type { Node, Task } from '../model/objects.ts';
import { isStopped } from '../model/services/stopped.ts';
import type { WaitReason } from '../model/task.ts';
import { isTerminal, TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { leaveRuleOf } from './leave.ts';

/** The task fields that most predicates need. The API's tasks can supply them too. */
export interface TaskFacts {
  readonly slot: number;
  readonly pinned?: true;
  readonly nodeId: string;
  readonly desired: TaskState;
  readonly status: { readonly state: TaskState; readonly halted?: true };
}

export interface NodeFacts {
  readonly status: { readonly state: string };
}

/** Whether the managers want the task to run or to complete, now or later. */
export function isWanted({ desired }: Pick<TaskFacts, 'desired'>): boolean {
  return desired <= TaskState.complete;
}

/** Whether the task is wanted, and has not ended. */
export function isLive(task: Pick<TaskFacts, 'desired' | 'status'>): boolean {
  return isWanted(task) && !isTerminal(task.status.state);
}

/** Whether the task waits for the scheduler to choose a node or confirm its preassigned one. */
export function isPending(task: Task): boolean {
  return isWanted(task) && task.status.state === TaskState.pending;
}

/**
 * Whether the task is assigned and has not ended. Such a task may be running, and occupies
 * resources, ports and addresses.
 */
export function isOnNode({ nodeId, status: { state } }: TaskFacts): boolean {
  return nodeId !== '' && state >= TaskState.assigned && !isTerminal(state);
}

/** Whether the task's node has started a container for it, which runs or has ended. */
export function hasContainer({ nodeId, status: { state } }: Task): boolean {
  return nodeId !== '' && state >= TaskState.starting && state !== TaskState.rejected;
}

/**
 * Whether the task's node is down or removed, or has stopped the task for a shutdown and is not
 * back yet. Otherwise the node states `unknown` and `disconnected` do not count.
 */
export function isLost({ nodeId, status }: Pick<TaskFacts, 'nodeId' | 'status'>, node: NodeFacts | undefined): boolean {
  if (nodeId === '') return false;
  const state = node?.status.state ?? 'down';
  return state === 'down' || (state === 'disconnected' && status.halted === true);
}

/**
 * Whether the task is on a node (`isOnNode`) and not lost. Nothing waits for a lost task to stop.
 */
export function mayRunOn(task: Task, node: Node | undefined): boolean {
  return isOnNode(task) && !isLost(task, node);
}

/** Whether the task is live and not lost. */
export function isLiveOn(task: TaskFacts, node: NodeFacts | undefined): boolean {
  return isLive(task) && !isLost(task, node);
}

export function isRunningOn(task: Task, node: Node | undefined): boolean {
  return task.status.state === TaskState.running && task.status.halted !== true && isLiveOn(task, node);
}

/**
 * Whether the task's container exited or could not start. A task that was shut down, evicted or
 * lost has not ended by itself.
 */
export function endedByItself({ status: { state }, leave }: Task): boolean {
  if (leave?.reason === 'eviction') return false;
  return state === TaskState.complete || state === TaskState.failed || state === TaskState.rejected;
}

/** Whether the task is not marked for removal, and so belongs to its slot, at least as history. */
export function isInSlot({ desired }: Pick<TaskFacts, 'desired'>): boolean {
  return desired < TaskState.remove;
}

/** Whether the task is not active on a node, and was either stopped or belongs to a job. */
export function isHistory(task: Task): boolean {
  return task.desired > TaskState.running && !isOnNode(task);
}

/**
 * Whether the task is removed and has ended. Such a task is stored only until its address
 * quarantine expires.
 */
export function isTombstone(task: Task): boolean {
  return !isInSlot(task) && isTerminal(task.status.state);
}

/**
 * Returns why the task gets no node. Returns undefined if the task has a node, or has not been
 * refused one.
 */
export function waitOf(task: Task): WaitReason | undefined {
  const { state, err } = task.status;
  if (!isWanted(task) || state >= TaskState.assigned || err === '') return undefined;
  if (state === TaskState.new) return { code: 'addresses' };
  // A stored task may lack the reason.
  return task.waitsFor ?? { code: 'node' };
}

export function awaitsMove(task: Task): boolean {
  return waitOf(task)?.code === 'move';
}

/**
 * Whether the task has to stop, even if the orchestrator has yet to notice that its service is gone
 * or stopped.
 */
export function isDeparting(view: Pick<ClusterView, 'get'>, task: Task): boolean {
  const service = view.get('service', task.serviceId);
  if (!isWanted(task) || leaveRuleOf(task)?.order === 'at-once') return true;
  return service === undefined || isStopped(service) || service.spec.Mode.Replicated?.Replicas === 0;
}

/**
 * Whether the task's container may have started. The answer is false only if the leader never let
 * the task start, or its node has said that it did not start.
 */
export function mayHaveStarted({ nodeId, status, runningSince, notBefore, handover, leave }: Task): boolean {
  const { state, container } = status;
  if (runningSince !== undefined || status.mayHaveRun === true) return true;
  if (nodeId === '' || state < TaskState.assigned) return false;
  if (state === TaskState.rejected && leave?.reason !== 'eviction') return false;
  if (state === TaskState.shutdown && container === undefined) return false;
  if (state === TaskState.starting || state === TaskState.complete || state === TaskState.failed) return true;
  // A start removes `notBefore`, except beside the old task.
  return notBefore === undefined || handover === 'start-first';
}
