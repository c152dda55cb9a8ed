import type { ApiNode, ApiTask } from '../client/index.ts';
import { stateOf, TaskState } from '../model/task-state.ts';
import type { NodeFacts, TaskFacts } from '../tasks/task.ts';

/** Converts an API task for `src/tasks`. Tasks of global services have no slot number. */
export function readTask({ Slot: slot, NodeID: nodeId = '', DesiredState, Status }: ApiTask): TaskFacts {
  const number = slot === undefined ? { slot: 0, pinned: true as const } : { slot };
  return { ...number, nodeId, desired: readState(DesiredState), status: { state: readState(Status.State) } };
}

export function readNode({ Status: { State: state = '' } }: ApiNode): NodeFacts {
  return { status: { state } };
}

/** Reads the name of a task state. Unknown states count as `new`. */
function readState(name: string): TaskState {
  return stateOf(name) ?? TaskState.new;
}
