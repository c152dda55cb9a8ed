import type { FastifyInstance } from 'fastify';
import { decodeBody } from '../body.ts';
import { type ApiContext, manager } from '../context.ts';
import { planBody } from '../schemas.ts';

/** All files of a stack. A message between managers has at most 16 MiB. */
const planBytesMax = 12 * 1024 * 1024;

/** Our CLI checks a stack before it deploys. Docker's clients send one request after the other. */
export function planRoutes(app: FastifyInstance, context: ApiContext): void {
  app.post('/tscluster/plan/check', { bodyLimit: planBytesMax }, async (request, reply) => {
    const result = await manager(context).call('plan.check', decodeBody(request.body, planBody));
    return context.respond.json(reply, result);
  });
}
