/**
 * Task states are ordered, and a task never returns to a lower one (SwarmKit, api/types.proto). A
 * restart creates a new task in the same slot. `remove` is only a desired state.
 */
export const TaskState = {
  new: 0,
  pending: 64,
  assigned: 192,
  accepted: 256,
  preparing: 320,
  ready: 384,
  starting: 448,
  running: 512,
  complete: 576,
  shutdown: 640,
  failed: 704,
  rejected: 768,
  remove: 800,
  orphaned: 832,
} as const;

export type TaskStateName = keyof typeof TaskState;
export type TaskState = (typeof TaskState)[TaskStateName];

const names = new Map<number, TaskStateName>(
  Object.entries(TaskState).map(([name, value]) => [value, name as TaskStateName]),
);

/**
 * The Docker API's word for a state, e.g. `running`. A newer leader may store states that this
 * manager does not know.
 */
export function stateName(state: TaskState): TaskStateName | 'unknown' {
  return names.get(state) ?? 'unknown';
}

export function stateOf(name: string): TaskState | undefined {
  return Object.hasOwn(TaskState, name) ? TaskState[name as TaskStateName] : undefined;
}

/** Whether a task in this state has ended. Such a task is kept as history. */
export function isTerminal(state: TaskState): boolean {
  return state >= TaskState.complete;
}

export type DesiredState =
  | typeof TaskState.ready
  | typeof TaskState.running
  | typeof TaskState.complete
  | typeof TaskState.shutdown
  | typeof TaskState.remove;
