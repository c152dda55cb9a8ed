/** Endpoints for one engine that a cluster can answer: `docker login` and `docker system df`. */
import type { FastifyInstance } from 'fastify';
import { invalid } from '../../lib/errors.ts';
import type { Task } from '../../model/objects.ts';
import { object, string } from '../../model/rules/types.ts';
import { registryOfAddress } from '../../model/services/registry-auth.ts';
import { isReadOnly } from '../access/rights.ts';
import { decodeBody } from '../body.ts';
import { listedContainer } from '../containers/convert.ts';
import { allContainers } from '../containers/select.ts';
import { type ApiContext, freshView, manager } from '../context.ts';
import { hideTaskValues } from '../hidden-values.ts';
import { imageDocuments } from '../images/convert.ts';
import { params } from '../query.ts';
import { readVolumes } from '../volumes/handlers.ts';

const loginBody = object({ serveraddress: string }, { zero: { serveraddress: '' } });
const usageTypes = ['container', 'image', 'volume', 'build-cache'];

export function addEngineHandlers(app: FastifyInstance, context: ApiContext): void {
  const { respond, node } = context;

  app.post('/auth', async (request, reply) => {
    const { serveraddress } = decodeBody(request.body, loginBody);
    await node.login(registryOfAddress(serveraddress), (request.body as Buffer).toString('base64'));
    return respond.json(reply, { Status: 'Login Succeeded', IdentityToken: '' });
  });

  /** Lists managed plugins only, as in Docker. There are none here. */
  app.get('/plugins', (_request, reply) => respond.json(reply, []));

  app.get('/system/df', async (request, reply) => {
    const types = params(request, 'type');
    const wrong = types.find((type) => !usageTypes.includes(type));
    if (wrong !== undefined) throw invalid(`unknown object type: ${wrong}`);
    const wants = (type: string) => types.length === 0 || types.includes(type);
    const volumes = wants('volume') ? await readVolumes(context, true) : null;
    const list = wants('image') ? await manager(context).call('image.list', {}) : undefined;
    const [view, now] = [freshView(context), context.clock.now()];
    const show = (task: Task) => listedContainer(view, isReadOnly(context, request) ? hideTaskValues(task) : task, now);
    return respond.json(reply, {
      LayersSize: list?.totalBytes ?? 0,
      Images: list === undefined ? null : imageDocuments(view, list),
      Containers: wants('container') ? allContainers(view).map(show) : null,
      Volumes: volumes,
      BuildCache: wants('build-cache') ? [] : null,
    });
  });
}
