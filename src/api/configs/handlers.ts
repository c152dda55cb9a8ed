import type { FastifyInstance } from 'fastify';
import { nonEmpty } from '../../lib/defined.ts';
import { lookup } from '../../model/lookup.ts';
import type { Config } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { controlOf } from '../access/rights.ts';
import { decodeBody } from '../body.ts';
import { jsonArray, memoJson } from '../cache.ts';
import { findFiles } from '../candidates.ts';
import { type ApiContext, freshView } from '../context.ts';
import { parseFilters } from '../filters.ts';
import { flag, param, pathId, versionParam } from '../query.ts';
import { configSpec } from '../schemas.ts';
import { convertConfig } from './convert.ts';

const filterKeys = new Set(['id', 'name', 'names', 'label']);
const configJson: (config: Config) => string = memoJson(convertConfig);

export function addConfigHandlers(app: FastifyInstance, context: ApiContext): void {
  const { respond, cache } = context;

  app.get('/configs', (request, reply) => {
    const view = freshView(context);
    const text = param(request, 'filters');
    return respond.buffer(
      reply,
      cache.get(view, `configs ${text}`, () => listConfigs(view, text)),
    );
  });

  app.get('/configs/:id', (request, reply) => {
    const config = lookup(freshView(context), 'config', pathId(request));
    return respond.buffer(reply, Buffer.from(configJson(config)));
  });

  app.post('/configs/create', async (request, reply) => {
    const control = controlOf(context, request);
    const spec = decodeBody(request.body, configSpec);
    const { id } = await control.call('config.create', { spec });
    return respond.json(reply, { ID: id }, 201);
  });

  app.post('/configs/:id/update', async (request, reply) => {
    const control = controlOf(context, request);
    const version = versionParam(request, 'config');
    const spec = decodeBody(request.body, configSpec);
    const update = { id: pathId(request), version, spec, roll: flag(request, 'roll') };
    const { id, services, warnings = [] } = await control.call('config.update', update);
    return respond.json(reply, { ID: id, Services: services, ...nonEmpty({ Warnings: warnings }) });
  });

  app.post('/tscluster/configs/:id/restore', async (request, reply) => {
    await controlOf(context, request).call('config.restore', {
      id: pathId(request),
      replaces: param(request, 'replaces'),
    });
    return respond.json(reply, {});
  });

  app.delete('/configs/:id', async (request, reply) => {
    await controlOf(context, request).call('config.remove', { id: pathId(request) });
    return respond.empty(reply, 204);
  });
}

function listConfigs(view: ClusterView, text: string): string {
  const filters = parseFilters(text, filterKeys);
  const items: string[] = [];
  for (const config of findFiles(view, 'config', filters)) {
    const { Name, Labels } = config.spec;
    const matches =
      config.replacedAt === undefined &&
      filters.prefix('id', config.id) &&
      filters.prefix('name', Name) &&
      filters.exact('names', Name) &&
      filters.labels('label', Labels);
    if (matches) items.push(configJson(config));
  }
  return jsonArray(items);
}
