/**
 * How long a task has worked: until its exit or its unhealthy verdict. Its node measures that,
 * because the leader hears of an end only after the stop and the clean-up. Pure.
 */
import type { Task } from '../model/objects.ts';
import { isTerminal } from '../model/task-state.ts';
import { workedSince } from './ports/awaited-ports.ts';
import { endOf } from './restarts.ts';

/**
 * Measures how long the task has run. If its node gave no measurement, the leader's times are used.
 */
export function measureRunMs(task: Task, now: number): number {
  const until = isTerminal(task.status.state) ? endOf(task) : now;
  return task.status.ranMs ?? until - (task.runningSince ?? until);
}

/**
 * Measures how long the task has served on the ports that its update awaits. Returns 0 if it never
 * has.
 */
export function measureWorkMs(task: Task, now: number): number {
  const since = workedSince(task);
  // A task may start and end between two reports.
  if (since === undefined) return task.awaitedPorts === undefined ? measureRunMs(task, now) : 0;
  return Math.max(0, measureRunMs(task, now) - (since - (task.runningSince ?? since)));
}
