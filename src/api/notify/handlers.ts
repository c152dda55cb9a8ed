/** Sends a test message and a ping to the addresses in the cluster's settings. */

import type { FastifyInstance } from 'fastify';
import { controlOf } from '../access/rights.ts';
import type { ApiContext } from '../context.ts';

export function addNotifyHandlers(app: FastifyInstance, context: ApiContext): void {
  app.post('/tscluster/notify/test', async (request, reply) => {
    const { accepted } = await controlOf(context, request).call('cluster.testNotify', {});
    return context.respond.json(reply, { Message: accepted.includes('notify'), Ping: accepted.includes('notifyPing') });
  });
}
