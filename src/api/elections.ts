/** Holds requests back while this manager knows no leader, so that an election only delays them. */

import { TLSSocket } from 'node:tls';
import type { FastifyInstance } from 'fastify';
import type { NodeBackend } from '../model/messages/control.ts';

/** These concern the daemon and not the cluster, and answer at once on its own socket. */
const daemonRoutes: ReadonlySet<string | undefined> = new Set([
  '/_ping',
  '/version',
  '/info',
  '/tscluster/health',
  '/tscluster/halt',
]);

export function waitOutElections(app: FastifyInstance, node: NodeBackend): void {
  app.addHook('onRequest', (request, _reply, done) => {
    // Without a leader, the access of another machine cannot be checked.
    const needsLeader = request.raw.socket instanceof TLSSocket || !daemonRoutes.has(request.routeOptions.url);
    const election = needsLeader ? node.manager()?.awaitElection() : undefined;
    // Fastify goes on after `done`, or after the returned promise.
    if (election === undefined) done();
    return election;
  });
}
