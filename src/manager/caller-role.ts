import type { ClusterView } from '../model/view.ts';
import type { Subject } from '../pki/certificate.ts';
import type { CallerRole } from '../rpc/callers.ts';
import { isRemovedNode } from './dispatcher/removed-node.ts';

/**
 * Returns the current role of a certificate's holder. A manager certificate records the node's
 * demotion count, and loses its manager rights once the stored count is higher. A lagging replica
 * has a lower count, so it never rejects a manager that was promoted again.
 */
export function callerRoleOf(view: ClusterView, { nodeId, role, demotions = 0 }: Subject): CallerRole {
  if (isRemovedNode(view, nodeId)) return 'removed node';
  const isFormer = role === 'manager' && demotions < (view.get('node', nodeId)?.demotions ?? 0);
  return isFormer ? 'former manager' : role;
}
