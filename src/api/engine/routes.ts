/** Endpoints for one engine that a cluster can answer: `docker login` and `docker system df`. */
import type { FastifyInstance } from 'fastify';
import { registryOfAddress } from '../../model/registry-auth.ts';
import { object, string } from '../../model/rules/types.ts';
import { decodeBody } from '../body.ts';
import { type ApiContext, freshView, manager } from '../context.ts';
import { imageDocuments } from '../images/convert.ts';
import { readVolumes } from '../volumes/routes.ts';

const loginBody = object({ serveraddress: string }, { zero: { serveraddress: '' } });

export function engineRoutes(app: FastifyInstance, context: ApiContext): void {
  const { respond, node } = context;

  app.post('/auth', async (request, reply) => {
    const { serveraddress } = decodeBody(request.body, loginBody);
    await node.login(registryOfAddress(serveraddress), (request.body as Buffer).toString('base64'));
    return respond.json(reply, { Status: 'Login Succeeded', IdentityToken: '' });
  });

  /** Lists managed plugins only, as in Docker. There are none here. */
  app.get('/plugins', (_request, reply) => respond.json(reply, []));

  app.get('/system/df', async (_request, reply) => {
    const { volumes: Volumes } = await readVolumes(context, true);
    const list = await manager(context).call('image.list', {});
    const Images = imageDocuments(freshView(context), list);
    return respond.json(reply, { LayersSize: list.totalBytes, Images, Containers: [], Volumes, BuildCache: [] });
  });
}
