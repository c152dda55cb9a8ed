/** Resolves an image reference among the pushed images, else at its registry. */
import type { FastifyInstance } from 'fastify';
import { pushedImage } from '../../images/cluster-images.ts';
import { defined, nonEmpty } from '../../lib/defined.ts';
import { ClusterError, isKind } from '../../lib/errors.ts';
import { lookup } from '../../model/lookup.ts';
import type { ServiceDistribution } from '../../model/messages/distribution.ts';
import { parseRegistryAuth, registryAuthFor } from '../../model/services/registry-auth.ts';
import { checkMayWrite } from '../access/limited.ts';
import { type ApiContext, freshView } from '../context.ts';
import { listParam, param, pathId } from '../query.ts';

export function addDistributionHandlers(app: FastifyInstance, context: ApiContext): void {
  const { respond, failedLookups } = context;

  // `GET /distribution/{name}/json`. Names contain slashes.
  app.get('/distribution/*', async (request, reply) => {
    const path = (request.params as Readonly<Record<string, string>>)['*'] ?? '';
    if (!path.endsWith('/json')) throw new ClusterError('not_found', 'page not found');
    const header = request.headers['x-registry-auth'];
    const auth = typeof header === 'string' ? header : undefined;
    const reference = path.slice(0, -'/json'.length);
    const found = await resolve(context, reference, auth).catch((error: unknown) => {
      // The failure is not remembered for our own client, which makes several lookups for one write
      // and judges their results itself.
      if (param(request, 'remember') === 'false') throw error;
      failedLookups.add(reference);
      if (isRefusal(error) && auth && parseRegistryAuth(auth)) failedLookups.noteLogin(reference, auth, true);
      throw error;
    });
    if (auth !== undefined) failedLookups.noteLogin(reference, auth, false);
    return respond.json(reply, found);
  });

  // This lookup uses the service's stored login. That gives no new right: whoever may change the
  // service can already have its nodes pull any image with that login.
  app.get('/tscluster/services/:id/distribution', async (request, reply) => {
    const view = freshView(context);
    const service = lookup(view, 'service', pathId(request));
    checkMayWrite(context);
    const image = param(request, 'image');
    const auth = registryAuthFor(service, image);
    const peers = (listParam(request, 'peers') ?? []).flatMap((id) => view.get('service', id) ?? []);
    const same = nonEmpty({
      SameLogin: peers.flatMap((peer) => (registryAuthFor(peer, image) === auth ? peer.id : [])),
    });
    if (auth === undefined)
      return respond.json(reply, { StoredLogin: 'absent', ...same } satisfies ServiceDistribution);
    const answer = await resolve(context, image, auth).catch((error: unknown): ServiceDistribution => {
      // The registry's message is not passed on, because it may quote the login.
      if (isRefusal(error)) return { StoredLogin: 'refused' };
      throw error;
    });
    return respond.json(reply, { ...answer, ...same });
  });
}

async function resolve({ node }: ApiContext, reference: string, auth: string | undefined) {
  const view = node.manager()?.view;
  const pushed = view && pushedImage(view, reference);
  const image = pushed ? { ...pushed, digest: pushed.id } : await node.resolveImage(reference, auth);
  return {
    ...(pushed && { InCluster: true }),
    Descriptor: { mediaType: image.mediaType, digest: image.digest, size: image.size },
    Platforms: image.platforms.map(({ architecture, os, variant }) => ({ architecture, os, ...defined({ variant }) })),
  };
}

function isRefusal(error: unknown): boolean {
  return isKind(error, 'permission_denied');
}
