/** Extension: `restart`, `stop` and `start` of services and stacks, and `accept-first-start`. */

import type { FastifyInstance } from 'fastify';
import { nonEmpty } from '../../lib/defined.ts';
import { verbs } from '../../model/services/stopped.ts';
import { controlOf } from '../access/rights.ts';
import type { ApiContext } from '../context.ts';
import { pathId } from '../query.ts';

export function addVerbHandlers(app: FastifyInstance, context: ApiContext): void {
  app.post('/tscluster/services/:id/accept-first-start', async (request, reply) => {
    const { count } = await controlOf(context, request).call('service.acceptFirstStart', { id: pathId(request) });
    return context.respond.json(reply, { Accepted: count });
  });
  for (const noun of ['service', 'stack'] as const) {
    for (const verb of verbs) {
      app.post(`/tscluster/${noun}s/:id/${verb}`, async (request, reply) => {
        const { services, warnings = [] } = await controlOf(context, request).call('service.act', {
          verb,
          of: noun,
          id: pathId(request),
        });
        return context.respond.json(reply, { Services: services, ...nonEmpty({ Warnings: warnings }) });
      });
    }
  }
}
