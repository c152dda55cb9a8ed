/** Judges a service that a deploy has left alone, by what it finds at its first look. Pure. */

import type { ApiService, ApiTask } from '../../../client/index.ts';
import type { Progress } from './converge.ts';

/**
 * Whether the tasks show that the service does not work: one has ended that should run, or one
 * waits for something other than a dependency. A service that is only starting shows neither.
 */
export function showsTrouble(tasks: readonly ApiTask[], { job }: Progress): boolean {
  const endStates = ['failed', 'rejected', ...(job ? [] : ['complete'])];
  // A global service that fits no node has no tasks.
  if (tasks.length === 0) return true;
  return tasks.some(
    ({ Status: { State, WaitsFor = 'dependency' } }) => endStates.includes(State) || WaitsFor !== 'dependency',
  );
}

/**
 * Measures how long the service has had to start, in ms. Returns 0 if a task is starting right now,
 * because the user may just have removed the obstacle.
 */
export function measureStallMs({ UpdatedAt }: ApiService, tasks: readonly ApiTask[], date: number): number {
  return isStarting(tasks) ? 0 : Math.max(0, date - Date.parse(UpdatedAt));
}

export function isStarting(tasks: readonly ApiTask[]): boolean {
  const startStates = ['assigned', 'accepted', 'preparing', 'ready', 'starting'];
  return tasks.some(({ DesiredState, Status }) => DesiredState === 'running' && startStates.includes(Status.State));
}
