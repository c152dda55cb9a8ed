import type { NodeInfo } from '../../model/messages/control.ts';
import type { ClusterView } from '../../model/view.ts';

/**
 * Engine label with the address at which a manager serves the API to other machines, see
 * `NodeInfo.apiAddr`.
 */
export const apiLabel = 'tscluster.api';

/**
 * Lists `tcp://HOST:PORT` of every manager that serves the API, this manager first. The labels of
 * workers are ignored.
 */
export function apiHosts(view: ClusterView, self: NodeInfo): readonly string[] {
  const managers = [...view.list('node')].filter(({ id, role }) => role === 'manager' && id !== self.nodeId);
  return [
    ...apiHost(self.apiAddr, self.nodeAddr),
    ...managers.flatMap(({ description, status }) => apiHost(description?.engine.labels[apiLabel], status.addr)),
  ];
}

function apiHost(apiAddr: string | undefined, nodeAddr: string): readonly string[] {
  const [, host, port] = /^([\w.-]*|\[[\da-f:.]+\]):(\d{1,5})$/i.exec(apiAddr ?? '') ?? [];
  if (port === undefined) return [];
  return [`tcp://${host || (nodeAddr.includes(':') ? `[${nodeAddr}]` : nodeAddr)}:${port}`];
}
