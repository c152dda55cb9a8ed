/**
 * Authorization for every route, before a request's body is read. Users of the unix socket are root
 * on this host and may use every route. Connections from other machines have the rights of their
 * access. These are read for each request, so a revoked or expired access ends at once.
 */

import { TLSSocket } from 'node:tls';
import type { FastifyRequest } from 'fastify';
import { assert } from '../../lib/assert.ts';
import { ClusterError } from '../../lib/errors.ts';
import type { Control } from '../../model/messages/control.ts';
import { userHeader, userPattern } from '../../model/messages/event.ts';
import type { Access, Cluster } from '../../model/objects.ts';
import { type ApiContext, freshView, manager } from '../context.ts';

/**
 * Every route, and whether read-only access may use it. Read-only access changes nothing and sees
 * no join tokens, keys or secrets. A route without an entry cannot be created. Read routes that
 * need full access say why.
 */
export const rights: Readonly<Record<string, 'read' | 'full'>> = {
  'GET /_ping': 'read',
  'POST /auth': 'full', // sends this host to any address
  'GET /configs': 'read',
  'GET /configs/:id': 'read',
  'POST /configs/create': 'full',
  'POST /configs/:id/update': 'full',
  'DELETE /configs/:id': 'full',
  'GET /containers/json': 'read',
  'GET /containers/:id/json': 'read',
  'GET /containers/:id/archive': 'full', // shows secrets
  'PUT /containers/:id/archive': 'full',
  'POST /containers/:id/attach': 'read',
  'POST /containers/:id/exec': 'full',
  'POST /containers/:id/kill': 'read', // leaves `docker attach`, and ends nothing else
  'GET /containers/:id/logs': 'read',
  'POST /containers/:id/resize': 'read',
  'GET /containers/:id/stats': 'read',
  'GET /containers/:id/top': 'full', // shows command lines
  'POST /containers/:id/wait': 'read',
  'GET /distribution/*': 'full', // sends this host to any address
  'GET /events': 'read',
  'GET /exec/:id/json': 'full', // shows command lines
  'POST /exec/:id/resize': 'full',
  'POST /exec/:id/start': 'full',
  'GET /images/json': 'read',
  'GET /images/*': 'read',
  'GET /tscluster/images': 'read',
  'GET /tscluster/cluster-images': 'read',
  'DELETE /images/*': 'full',
  'POST /images/prune': 'full',
  'GET /info': 'read',
  'GET /networks': 'read',
  'GET /networks/:id': 'read',
  'POST /networks/create': 'full',
  'POST /networks/prune': 'full',
  'DELETE /networks/:id': 'full',
  'GET /nodes': 'read',
  'GET /nodes/:id': 'read',
  'POST /nodes/:id/update': 'full',
  'DELETE /nodes/:id': 'full',
  'GET /plugins': 'read',
  'GET /tscluster/routes': 'read',
  'GET /tscluster/routes/ca': 'read',
  'GET /tscluster/routes/logs': 'read',
  'GET /secrets': 'read',
  'GET /secrets/:id': 'read',
  'POST /secrets/create': 'full',
  'POST /secrets/:id/update': 'full',
  'POST /tscluster/secrets/:id/restore': 'full',
  'DELETE /secrets/:id': 'full',
  'GET /services': 'read',
  'GET /services/:id': 'read',
  'GET /services/:id/logs': 'read',
  'POST /services/create': 'full',
  'POST /services/:id/update': 'full',
  'DELETE /services/:id': 'full',
  'GET /swarm': 'full', // join tokens
  'GET /swarm/unlockkey': 'full',
  'POST /swarm/init': 'full',
  'POST /swarm/join': 'full',
  'POST /swarm/leave': 'full',
  'POST /swarm/unlock': 'full',
  'POST /swarm/update': 'full',
  'GET /system/df': 'read',
  'GET /tasks': 'read',
  'GET /tasks/:id': 'read',
  'GET /tasks/:id/logs': 'read',
  'GET /tscluster/services/:id/logs': 'read',
  'GET /tscluster/tasks/:id/logs': 'read',
  'GET /tscluster/access': 'full', // names what a thief would want
  'POST /tscluster/access/create': 'full',
  'DELETE /tscluster/access/:id': 'full',
  'POST /tscluster/containers/:id/forward': 'full',
  'GET /tscluster/backup': 'full',
  'GET /tscluster/backups': 'full', // starts restic, and asks the repository
  'GET /tscluster/backups/jobs/:id': 'full', // only full access begins one
  'POST /tscluster/backups/check': 'full',
  'POST /tscluster/backups/restore': 'full',
  'POST /tscluster/backups/resume': 'full',
  'POST /tscluster/backups/run': 'full',
  'GET /tscluster/data-path': 'read',
  'POST /tscluster/data-path': 'full',
  'GET /tscluster/doctor': 'full', // starts programs on every node
  'POST /tscluster/halt': 'full',
  'GET /tscluster/health': 'read',
  'GET /tscluster/members': 'read',
  'POST /tscluster/nodes/:id/dry-run': 'read',
  'POST /tscluster/nodes/:id/readmit': 'full',
  'POST /tscluster/plan/paths': 'full', // shows which files the hosts have
  'POST /tscluster/notify/test': 'full',
  'POST /tscluster/plan/check': 'full', // shows whether guessed data is that of a secret
  'GET /tscluster/problems': 'read',
  'GET /tscluster/recovery': 'full', // asks all managers
  'POST /tscluster/rehearsal': 'full',
  'POST /tscluster/restore': 'full',
  'POST /tscluster/restore/repository': 'full',
  'GET /tscluster/rebalance': 'read',
  'POST /tscluster/rebalance': 'full',
  'POST /tscluster/rebalance/dry-run': 'read',
  'POST /tscluster/services/dry-run': 'read',
  'GET /tscluster/kinds': 'read',
  'POST /tscluster/services/:id/runs': 'full',
  'GET /tscluster/services/:id/explain': 'read',
  'GET /tscluster/services/:id/history': 'read',
  'POST /tscluster/services/:id/rollback': 'full',
  'POST /tscluster/services/:id/one-off': 'full',
  'POST /tscluster/services/:id/restart': 'full',
  'POST /tscluster/services/:id/start': 'full',
  'POST /tscluster/services/:id/stop': 'full',
  'POST /tscluster/stacks/:id/restart': 'full',
  'POST /tscluster/stacks/:id/start': 'full',
  'POST /tscluster/stacks/:id/stop': 'full',
  'GET /tscluster/tasks/:id/explain': 'read',
  'POST /tscluster/tasks/:id/move': 'full',
  'GET /tscluster/usage': 'read',
  'GET /v2': 'full', // images may have passwords built in
  'GET /v2/*': 'full',
  'POST /v2/*': 'full',
  'PATCH /v2/*': 'full',
  'PUT /v2/*': 'full',
  'DELETE /v2/*': 'full',
  'GET /tscluster/volumes/moves': 'read',
  'GET /tscluster/volumes/:id/archive': 'full', // shows all data, and pauses tasks
  'PUT /tscluster/volumes/:id/archive': 'full',
  'POST /tscluster/volumes/:id/move': 'full',
  'GET /version': 'read',
  'GET /volumes': 'read',
  'GET /volumes/:id': 'read',
  'POST /volumes/create': 'full',
  'POST /volumes/prune': 'full',
  'DELETE /volumes/:id': 'full',
};

/** HEAD is answered as GET is. */
function rightFor(method: string, url = ''): 'read' | 'full' | undefined {
  const route = `${method === 'HEAD' ? 'GET' : method} ${url}`;
  return Object.hasOwn(rights, route) ? rights[route] : undefined;
}

/** Called for each route at creation, so that every route has rights. */
export function assertDecided({
  method,
  url,
}: {
  readonly method: string | readonly string[];
  readonly url: string;
}): void {
  for (const one of [method].flat()) {
    assert(
      rightFor(one, url) !== undefined,
      `${one} ${url}: say in src/api/access/rights.ts whether read-only access may use it`,
    );
  }
}

/** Connections from other machines, with the id of the access that opened them. */
const callers = new WeakMap<object, string>();

export function introduce(socket: TLSSocket, access: Access): void {
  callers.set(socket, access.id);
}

/**
 * Errors: `unauthenticated`, `permission_denied`; `unavailable` when this manager has no leader and
 * may have missed a removal.
 */
export function authorize(context: ApiContext, request: FastifyRequest): void {
  const { socket } = request.raw;
  if (!(socket instanceof TLSSocket)) return;
  const view = freshView(context);
  const access = view.get('access', callers.get(socket) ?? '');
  if (access === undefined || stateOf(access, view.cluster(), context.clock.now()) !== 'valid') {
    throw new ClusterError('unauthenticated', 'this access to the cluster was removed or has expired');
  }
  if (!access.readOnly || request.is404 || rightFor(request.method, request.routeOptions.url) === 'read') return;
  const message = `access "${access.name}" is read-only: it does not allow ${request.method} ${request.routeOptions.url}`;
  throw new ClusterError('permission_denied', message);
}

/**
 * Identifies the caller, see `Origin`. Unix socket clients report their own user name: Node.js
 * cannot read peer credentials, and socket access equals root anyway.
 */
export function callerOf({ node, hostname }: ApiContext, { raw, headers }: FastifyRequest): string {
  const id = callers.get(raw.socket);
  if (id !== undefined) return `access:${node.manager()?.view.get('access', id)?.name ?? id}`;
  const user = headers[userHeader];
  return `socket${typeof user === 'string' && userPattern.test(user) ? `:${user}` : ''}@${hostname()}`;
}

/**
 * The control API, with changes attributed to the sender of `request`. Errors: those of `manager`.
 */
export function controlOf(context: ApiContext, request: FastifyRequest): Control {
  const backend = manager(context);
  const by = callerOf(context, request);
  return { call: (method, fields) => backend.call(method, { ...fields, by }) };
}

export function isReadOnly({ node }: ApiContext, { raw }: FastifyRequest): boolean {
  const id = callers.get(raw.socket);
  return id !== undefined && node.manager()?.view.get('access', id)?.readOnly !== false;
}

/** `rotated`: the cluster has a new root, which did not sign its certificate. */
export function stateOf(access: Access, cluster: Cluster | undefined, now: number): 'valid' | 'expired' | 'rotated' {
  if (now >= access.expiresAt) return 'expired';
  const roots = [cluster?.rootCa.certPem, cluster?.rootCa.rotation?.certPem];
  return roots.includes(access.caPem) ? 'valid' : 'rotated';
}
