import type { FastifyInstance } from 'fastify';
import { defined } from '../../lib/defined.ts';
import { ClusterError } from '../../lib/errors.ts';
import { pushedImage } from '../../tasks/images/cluster-images.ts';
import type { ApiContext } from '../context.ts';

/**
 * `GET /distribution/{name}/json`: resolves an image reference among the pushed images, else at its
 * registry. Names contain slashes.
 */
export function distributionRoutes(app: FastifyInstance, { respond, node, failedLookups }: ApiContext): void {
  app.get('/distribution/*', async (request, reply) => {
    const path = (request.params as Readonly<Record<string, string>>)['*'] ?? '';
    if (!path.endsWith('/json')) throw new ClusterError('not_found', 'page not found');
    const auth = request.headers['x-registry-auth'];
    const reference = path.slice(0, -'/json'.length);
    const view = node.manager()?.view;
    const pushed = view && pushedImage(view, reference);
    const image = pushed
      ? { ...pushed, digest: pushed.id }
      : await node.resolveImage(reference, typeof auth === 'string' ? auth : undefined).catch((error: unknown) => {
          failedLookups.add(reference);
          throw error;
        });
    return respond.json(reply, {
      ...(pushed && { InCluster: true }),
      Descriptor: { mediaType: image.mediaType, digest: image.digest, size: image.size },
      Platforms: image.platforms.map(({ architecture, os, variant }) => ({
        architecture,
        os,
        ...defined({ variant }),
      })),
    });
  });
}
