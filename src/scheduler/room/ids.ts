/** The ids under which room is booked in the index. No real task has one of them. Pure. */

import type { Task } from '../../model/objects.ts';
import { slotKey, slotOf } from '../../tasks/slot.ts';

/** `owner` is the id of the task that has left the room, or else the key of the slot. */
export function getRoomId(owner: string): string {
  return `room of ${owner}`;
}

/** Lists the ids that the booked room of a waiting task may have. */
export function listRoomIds(task: Task): readonly string[] {
  const slot = slotKey(task.serviceId, slotOf(task));
  return (task.keptRoom === undefined ? [slot] : [slot, task.keptRoom.taskId]).map(getRoomId);
}
