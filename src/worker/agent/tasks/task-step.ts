/** What to do next for one task. Pure: the task manager carries it out, one step at a time. */

import { assert } from '../../../lib/assert.ts';
import { type DesiredState, isTerminal, TaskState } from '../../../model/task-state.ts';
import { isWanted } from '../../../tasks/task.ts';

export type Step = 'accept' | 'prepare' | 'start' | 'wait' | 'shutdown' | 'halt' | 'remove' | 'idle';

export interface Situation {
  readonly state: TaskState;
  readonly desired: DesiredState;
  /** The task is no longer assigned to this node, so it has to stop and free everything. */
  readonly unassigned: boolean;
  /** The task was running, but the host has restarted since. */
  readonly lost: boolean;
  /**
   * The host shuts down. `announced`: the container runs on until its turn, but none starts.
   * `done`: the container has stopped.
   */
  readonly halt?: 'announced' | 'due' | 'done' | undefined;
}

export function nextStep({ state, desired, unassigned, lost, halt }: Situation): Step {
  if (unassigned) return 'remove';
  if (isTerminal(state)) return 'idle';
  if (!isWanted({ desired })) return 'shutdown';
  if (halt === 'announced') return state === TaskState.running && !lost ? 'wait' : 'idle';
  if (halt !== undefined) return halt === 'due' ? 'halt' : 'idle';
  if (lost) return 'prepare';
  if (state < TaskState.accepted) return 'accept';
  if (state < TaskState.ready) return 'prepare';
  if (state === TaskState.ready) return desired === TaskState.ready ? 'idle' : 'start';
  return state === TaskState.starting ? 'start' : 'wait';
}

/**
 * Whether the step stops or removes the container. Nothing interrupts these steps, and they are
 * repeated until they succeed.
 */
export function isStopping(step: Step): boolean {
  return step === 'shutdown' || step === 'halt' || step === 'remove';
}

/** Returns the next state, after asserting that it neither goes back nor leaves a terminal one. */
export function advance(from: TaskState, to: TaskState): TaskState {
  assert(to >= from && !(isTerminal(from) && to !== from), `task state moved from ${from} to ${to}`);
  return to;
}
