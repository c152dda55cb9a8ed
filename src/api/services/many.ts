/** Extension: the steps of `stack stop`, `rm` and `rollback` for many services in one request. */

import type { FastifyInstance, FastifyRequest } from 'fastify';
import { nonEmpty } from '../../lib/defined.ts';
import { controlOf } from '../access/rights.ts';
import type { ApiContext } from '../context.ts';
import { flag, listParam, param } from '../query.ts';
import { readCount } from './history.ts';

export function addManyServicesHandlers(app: FastifyInstance, context: ApiContext): void {
  const { respond } = context;

  app.post('/tscluster/services/stop', async (request, reply) => {
    const { warnings } = await controlOf(context, request).call('service.stopAll', { ids: readIds(request) });
    return respond.json(reply, nonEmpty({ Warnings: warnings }));
  });

  app.delete('/tscluster/services', async (request, reply) =>
    respond.json(reply, await controlOf(context, request).call('service.removeAll', { ids: readIds(request) })),
  );

  app.post('/tscluster/services/return', async (request, reply) => {
    const { warnings } = await controlOf(context, request).call('service.returnAll', {
      ids: readIds(request),
      toDeploy: readCount(param(request, 'toDeploy'), 'deploy'),
      withSecrets: flag(request, 'withSecrets'),
    });
    return respond.json(
      reply,
      warnings.map((Warnings) => ({ Warnings })),
    );
  });
}

function readIds(request: FastifyRequest): readonly string[] {
  return [...new Set(listParam(request, 'services'))];
}
