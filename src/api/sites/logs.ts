/** The recent requests of all proxies. A client follows them by asking again with the cursor. */
import type { FastifyRequest } from 'fastify';
import { defined } from '../../lib/defined.ts';
import type { ToNode } from '../../model/messages/node-stream.ts';
import type { ApiLoggedRequest, ApiRouteLog } from '../../model/messages/routes.ts';
import type { Node } from '../../model/objects.ts';
import { type LoggedRequest, statusPattern } from '../../model/route-log.ts';
import { routeHost } from '../../model/routes.ts';
import { proxyNodes } from '../../model/routing.ts';
import type { ClusterView } from '../../model/view.ts';
import { hostnameOf, taskName } from '../../tasks/name.ts';
import { askNodes } from '../ask-nodes.ts';
import { type ApiContext, freshView } from '../context.ts';
import { param } from '../query.ts';

export async function readRouteLog(context: ApiContext, request: FastifyRequest): Promise<ApiRouteLog> {
  const view = freshView(context);
  const given = (name: string, read: (text: string) => string) =>
    param(request, name) === '' ? undefined : read(param(request, name));
  const filter = { host: given('host', routeHost), status: given('status', statusPattern) };
  const cursors = new URLSearchParams(param(request, 'after'));
  const question = ({ id }: Node): ToNode => ({
    kind: 'queryRouteLog',
    query: defined({ ...filter, after: cursors.get(id) ?? undefined }),
  });
  const proxies = proxyNodes(view);
  const { replies, unreported } = await askNodes(context, proxies, question, 'routeLog');
  for (const [{ id }, { log }] of replies) cursors.set(id, log.cursor);
  const requests = [...replies].flatMap(([node, { log }]) => log.requests.map((one) => converted(view, node, one)));
  return {
    Requests: requests.toSorted((a, b) => Date.parse(a.Time) - Date.parse(b.Time)),
    Cursor: cursors.toString(),
    Warnings: proxies.flatMap((node) => {
      const why = replies.get(node)?.log.hasGap ? 'they come faster than they are read' : unreported[node.id];
      return why === undefined ? [] : `requests of proxy node ${hostnameOf(node)} are missing: ${why}`;
    }),
  };
}

function converted(view: ClusterView, node: Node, request: LoggedRequest): ApiLoggedRequest {
  const task = view.get('task', request.taskId ?? '');
  return defined({
    Time: new Date(request.at).toISOString(),
    Proxy: hostnameOf(node),
    Client: request.client,
    Method: request.method,
    Host: request.host,
    Path: request.path,
    Status: request.status,
    DurationMs: request.durationMs,
    Task: task === undefined ? request.taskId : taskName(task),
    Reason: request.reason,
  });
}
