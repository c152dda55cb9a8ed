/** What the shutdown of a host means for its tasks. Pure. */
import type { Node, Service, Task } from '../model/objects.ts';
import { ownLabels } from '../model/services/labels.ts';
import { mayHaveLocalVolume } from './mounts.ts';

type Described = Pick<Node, 'description'> | undefined;

/** Whether the node's host shuts down. Some of its tasks may still serve. */
export function isShuttingDown(node: Described): boolean {
  return node?.description?.halting === true || node?.description?.awaitingHalt !== undefined;
}

/** Whether the task's turn has come in the shutdown of its host, so that it gets no traffic. */
export function isHalting({ id }: Pick<Task, 'id'>, node: Described): boolean {
  return isShuttingDown(node) && node?.description?.awaitingHalt?.includes(id) !== true;
}

/**
 * Whether a halted task waits for its host, which may be back soon. It does if it has a failover
 * delay, or may have data there.
 */
export function awaitsHost(task: Task, { spec }: Service): boolean {
  const delayMs = ownLabels.failoverDelay.read(spec.Labels) ?? 0;
  return delayMs > 0 || (mayHaveLocalVolume(task.spec) && ownLabels.sticky.read(spec.Labels));
}
