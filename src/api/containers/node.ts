/** Requests to a container's node. */
import { ClusterError, isKind } from '../../lib/errors.ts';
import type { FromNode, NodeStream } from '../../model/messages/node-stream.ts';
import type { Task } from '../../model/objects.ts';
import { stateName } from '../../model/task-state.ts';
import { containerId } from '../../tasks/container-id.ts';
import { displayName } from '../../tasks/name.ts';
import { type ApiContext, manager } from '../context.ts';
import { stateOf } from './convert.ts';

/**
 * Opens a stream to the node of a running container, for one request. The caller closes it. Errors:
 * `conflict` for a container that has ended, `deadline` when the node does not answer.
 */
export async function openStream(context: ApiContext, task: Task): Promise<NodeStream> {
  if (stateOf(task) !== 'running') throw notRunning(task);
  return manager(context).openStream(task.nodeId);
}

/** Builds the error for a container that does not run. The message begins with Docker's words. */
function notRunning(task: Task): ClusterError {
  const { state, err } = task.status;
  const what = `the state of ${displayName(task, undefined)} is ${stateName(state)}${err === '' ? '' : ` (${err})`}`;
  const advice = `"tscluster service explain ${task.serviceName}" says more`;
  return new ClusterError('conflict', `Container ${containerId(task.id)} is not running: ${what}. ${advice}`);
}

/**
 * Checks that the container's node answers. A log request would wait for a silent node instead, and
 * could report the failure only after the status code has been sent. Errors: `deadline`.
 */
export async function checkNodeAnswers(context: ApiContext, task: Task): Promise<void> {
  try {
    (await manager(context).openStream(task.nodeId)).close();
  } catch (error) {
    // Streams for logs have a limit of their own, so `exhausted` is no obstacle to them.
    if (!isKind(error, 'exhausted')) throw error;
  }
}

/** Returns the next message of the node, which must be of this kind. Errors: the node's. */
export async function answer<K extends FromNode['kind']>(
  stream: NodeStream,
  kind: K,
): Promise<Extract<FromNode, { kind: K }>> {
  const { value: message } = await stream.messages().next();
  if (message?.kind !== kind) throw new ClusterError('internal', `the node did not answer with ${kind}`);
  return message as Extract<FromNode, { kind: K }>;
}
