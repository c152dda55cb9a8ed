/** The room that a slot asks to have set aside before its task is placed. Pure. */
import { defined } from '../../lib/defined.ts';
import type { Service, Task } from '../../model/objects.ts';
import { openRun } from '../../model/schedules/runs.ts';
import { isBetweenRuns } from '../../model/services/job.ts';
import { isStopped } from '../../model/services/stopped.ts';
import type { KeptRoom } from '../../model/task.ts';
import { TaskState } from '../../model/task-state.ts';
import { constraintsMatch } from '../../model/values/constraint.ts';
import type { ClusterView } from '../../model/view.ts';
import { isCancelled } from '../../releases/migration.ts';
import { imaginedTask } from '../../tasks/hypothetical-task.ts';
import { followedBy } from '../../tasks/neighbours.ts';
import { slotOutcome } from '../../tasks/outcome.ts';
import { type Slot, slotKey, tasksInSlot } from '../../tasks/slot.ts';
import { isInSlot, isOnNode, isWanted, waitOf } from '../../tasks/task.ts';
import { getRoom, listOngoingTasks, needsRoom } from './former.ts';
import { getRoomId } from './ids.ts';
import { type Bond, findBond, type SpecBonds } from './only-node.ts';

export interface RoomRequest {
  readonly nodeId: string;
  /** `reserved`: the slot had this room. Any other reason says why the slot has no other node. */
  readonly reason: 'former' | Bond['reason'];
  /** An imagined task of the slot that is as large as the room, with an id of its own. */
  readonly task: Task;
  /** With `reserved`: when the slot's last task left the room. */
  readonly leftAt?: number;
}

export const requestRanks: Readonly<Record<RoomRequest['reason'], number>> = {
  former: 0,
  global: 1,
  volume: 2,
  spec: 3,
};

/**
 * Orders a node's requests, the first to be served first. After a drain, other slots may have got a
 * slot's kept room, so the slot that was there last goes first. Among equals, the oldest task does.
 */
export function compareRequests(one: RoomRequest, other: RoomRequest): number {
  return (
    requestRanks[one.reason] - requestRanks[other.reason] ||
    (other.leftAt ?? 0) - (one.leftAt ?? 0) ||
    one.task.meta.createdAt - other.task.meta.createdAt
  );
}

/** Lists the slot's requests. A slot has two only if both tasks of a handover have ended. */
export function listRoomRequests(
  view: ClusterView,
  service: Service,
  slot: Slot,
  known: SpecBonds,
): readonly RoomRequest[] {
  if (isStopped(service) || isBetweenRuns(service) || isCancelled(view, service)) return [];
  const tasks = tasksInSlot(view, service.id, slot).filter(
    (task) => isInSlot(task) && task.jobIteration === service.jobStatus?.iteration,
  );
  const reserved = new Map<string, RoomRequest>();
  for (const task of listOngoingTasks(tasks, service)) {
    const room = getRoom(task);
    if (room !== undefined && mayReturnTo(view, task, room))
      reserved.set(room.taskId, requestFormerRoom(view, task, room));
  }
  if (reserved.size > 0) return [...reserved.values()];
  const next = tasks.some(isWanted) ? tasks.findLast(awaitsNode) : imagineGlobalTask(service, slot, tasks);
  if (next === undefined || !needsRoom(next)) return [];
  const bond = findBond(view, next, known);
  return bond === undefined ? [] : [{ ...bond, task: { ...next, id: getRoomId(slotKey(service.id, slot)) } }];
}

/** Whether the room's last task has left it, and its node is still a place for the slot. */
export function mayReturnTo(view: ClusterView, task: Task, { nodeId, taskId }: KeptRoom): boolean {
  const [node, last] = [view.get('node', nodeId), view.get('task', taskId)];
  if (node === undefined || node.spec.Availability === 'drain' || (last !== undefined && isOnNode(last))) return false;
  return (waitOf(task)?.nodeId ?? nodeId) === nodeId && constraintsMatch(task.spec.Placement?.Constraints, node);
}

function requestFormerRoom(
  view: ClusterView,
  task: Task,
  { nodeId, taskId, endpoint, reservations }: KeptRoom,
): RoomRequest {
  const spec = { ...task.spec, Resources: defined({ Reservations: reservations }) };
  const leftAt = view.get('task', taskId)?.status.timestamp ?? task.meta.createdAt;
  return { nodeId, reason: 'former', leftAt, task: { ...task, id: getRoomId(taskId), spec, endpoint } };
}

/**
 * Whether the task lacks only a node. A task that lacks addresses or another service may never
 * start, so no room stays idle for it.
 */
function awaitsNode(task: Task): boolean {
  const code = waitOf(task)?.code;
  return isWanted(task) && task.status.state < TaskState.assigned && code !== 'addresses' && code !== 'dependency';
}

/**
 * Imagines the task that the orchestrator is about to create for a global service, if the slot's
 * node takes it. A follower gets no such task, because it comes after the services that it follows.
 */
function imagineGlobalTask(service: Service, slot: Slot, tasks: readonly Task[]): Task | undefined {
  if (typeof slot !== 'string' || slotOutcome(tasks, service.startVersion) !== 'open') return undefined;
  if (followedBy(service.spec).length > 0 || openRun(service.jobStatus?.schedule)?.isRestored) return undefined;
  return { ...imaginedTask(service, 0), nodeId: slot, pinned: true };
}
