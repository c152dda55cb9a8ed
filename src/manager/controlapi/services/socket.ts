/** Gives a written spec the cluster's socket in place of Docker's, for every client. */

import { dockerSocket } from '../../../model/api-socket.ts';
import { settleNewSocket } from '../../../model/services/docker-socket.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import type { ClusterView } from '../../../model/view.ts';
import type { Inquiry } from './inquiry.ts';

/** Settles the socket of a new service. The result holds once the inquiry has its answers. */
export function chooseSocket(inquiry: Inquiry, view: ClusterView, spec: ServiceSpec): ServiceSpec {
  return settleNewSocket(spec, () => {
    const { look } = inquiry.see(view);
    const managers = [...view.list('node')].filter(({ role }) => role === 'manager');
    const replies = managers.map(({ id }) => look(id, { kind: 'findFiles', path: dockerSocket }));
    // A manager that does not say may have the socket.
    return replies.every((reply) => reply !== 'unknown' && reply.error === undefined && reply.hasPath !== true);
  });
}
