import type { ManagerMessage } from '../../model/messages/assignment.ts';
import type { ClusterView } from '../../model/view.ts';

/** Node ids are never used twice: a removed node stays removed. */
export function isRemovedNode(view: ClusterView, nodeId: string): boolean {
  const cluster = view.cluster();
  return (cluster?.removedNodes[nodeId] ?? cluster?.removedManagers?.[nodeId]) !== undefined;
}

/** The only message that makes an agent remove its tasks and leave. */
export function sendRemoved(stream: { send(message: ManagerMessage): boolean; close(): void }): void {
  stream.send({ kind: 'removed' });
  stream.close();
}
