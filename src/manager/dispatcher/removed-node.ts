import type { ManagerMessage } from '../../model/messages/assignment.ts';
import type { ClusterView } from '../../model/view.ts';

/** Whether the node was removed from the cluster. That is final, since no id is used twice. */
export function isRemovedNode(view: ClusterView, nodeId: string): boolean {
  const cluster = view.cluster();
  return (cluster?.removedNodes[nodeId] ?? cluster?.removedManagers?.[nodeId]) !== undefined;
}

/**
 * Tells an agent that its node was removed, and ends the stream. No other message makes an agent
 * remove its tasks and leave.
 */
export function sendRemoved(stream: { send(message: ManagerMessage): boolean; close(): void }): void {
  stream.send({ kind: 'removed' });
  stream.close();
}
