import type { FastifyInstance } from 'fastify';
import { nonEmpty } from '../../lib/defined.ts';
import { lookup } from '../../model/lookup.ts';
import type { Secret } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { controlOf } from '../access/rights.ts';
import { prepareBackupSecret } from '../backups/handlers.ts';
import { decodeBody } from '../body.ts';
import { jsonArray, memoJson } from '../cache.ts';
import { findFiles } from '../candidates.ts';
import { type ApiContext, freshView } from '../context.ts';
import { parseFilters } from '../filters.ts';
import { flag, param, pathId, versionParam } from '../query.ts';
import { secretSpec } from '../schemas.ts';
import { convertSecret } from './convert.ts';

const filterKeys = new Set(['id', 'name', 'names', 'label']);
const secretJson: (secret: Secret) => string = memoJson(convertSecret);

export function addSecretHandlers(app: FastifyInstance, context: ApiContext): void {
  const { respond, cache } = context;

  app.get('/secrets', (request, reply) => {
    const view = freshView(context);
    const text = param(request, 'filters');
    return respond.buffer(
      reply,
      cache.get(view, `secrets ${text}`, () => listSecrets(view, text)),
    );
  });

  app.get('/secrets/:id', (request, reply) => {
    const secret = lookup(freshView(context), 'secret', pathId(request));
    return respond.buffer(reply, Buffer.from(secretJson(secret)));
  });

  app.post('/secrets/create', async (request, reply) => {
    const control = controlOf(context, request);
    const spec = decodeBody(request.body, secretSpec);
    const { id } = await control.call('secret.create', { spec });
    return respond.json(reply, { ID: id }, 201);
  });

  app.post('/secrets/:id/update', async (request, reply) => {
    const control = controlOf(context, request);
    const version = versionParam(request, 'secret');
    const spec = decodeBody(request.body, secretSpec);
    const ofBackups = await prepareBackupSecret(context, { spec });
    const update = { id: pathId(request), version, spec, roll: flag(request, 'roll') };
    const { id, services, warnings = [] } = await control.call('secret.update', update);
    return respond.json(reply, { ID: id, Services: services, ...nonEmpty({ Warnings: [...ofBackups, ...warnings] }) });
  });

  app.post('/tscluster/secrets/:id/restore', async (request, reply) => {
    await controlOf(context, request).call('secret.restore', {
      id: pathId(request),
      replaces: param(request, 'replaces'),
    });
    return respond.json(reply, {});
  });

  app.delete('/secrets/:id', async (request, reply) => {
    await controlOf(context, request).call('secret.remove', { id: pathId(request) });
    return respond.empty(reply, 204);
  });
}

function listSecrets(view: ClusterView, text: string): string {
  const filters = parseFilters(text, filterKeys);
  const items: string[] = [];
  for (const secret of findFiles(view, 'secret', filters)) {
    const { Name, Labels } = secret.spec;
    const matches =
      secret.replacedAt === undefined &&
      filters.prefix('id', secret.id) &&
      filters.prefix('name', Name) &&
      filters.exact('names', Name) &&
      filters.labels('label', Labels);
    if (matches) items.push(secretJson(secret));
  }
  return jsonArray(items);
}
