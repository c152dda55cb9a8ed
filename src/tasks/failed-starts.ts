/** Follows a slot whose tasks fail one after the other. Pure. */

import type { Task } from '../model/objects.ts';
import type { Crashes, FailedStarts, FailureReason } from '../model/task.ts';
import { TaskState } from '../model/task-state.ts';
import { imageWithoutDigest } from '../model/values/image-reference.ts';
import { endOf } from './restarts.ts';
import { endedByItself } from './task.ts';

/** More nodes than a slot can try within the default progress deadline. */
const deniedNodesMax = 32;

const causes: Readonly<Record<FailureReason, (image: string) => string>> = {
  image: (image) => `the registry says that the image ${image} is missing or denied`,
  program: (image) => `the image ${image} lacks the program to run`,
  user: (image) => `the image ${image} lacks the user or group to run as`,
  'check-program': (image) => `the image ${image} lacks the program of the health check`,
};

/**
 * Returns the failed starts of the task's slot, including its own. Any other failure ends the
 * series, and so does a reason that only a later release knows.
 */
export function getFailedStarts(task: Task): FailedStarts | undefined {
  const { failedStarts: before, nodeId, status } = task;
  if (task.runningSince !== undefined) return undefined;
  if (!endedByItself(task)) return before;
  const reason = status.lacks;
  if (reason === undefined || !Object.hasOwn(causes, reason)) return undefined;
  const denied = before?.deniedNodeIds ?? [];
  const isNewNode = reason === 'image' && !denied.includes(nodeId);
  return {
    reason,
    firstAt: before?.firstAt ?? endOf(task),
    lastAt: endOf(task),
    deniedNodeIds: isNewNode ? [...denied, nodeId].slice(-deniedNodesMax) : denied,
    hasTriedAllNodes: !isNewNode,
  };
}

/** Returns the crashes of the task's slot, including its own. A rejected task ran nothing. */
export function getCrashes(task: Task): Crashes | undefined {
  const { crashes: before, status } = task;
  if (!endedByItself(task) || status.state === TaskState.rejected) return before;
  return { firstAt: before?.firstAt ?? endOf(task), lastAt: endOf(task) };
}

export function describeFailedStarts({ reason }: FailedStarts, image: string): string {
  return `no task can start, since ${causes[reason](imageWithoutDigest(image))}`;
}
