/** The images of all nodes. */
import type { FastifyInstance } from 'fastify';
import { controlOf } from '../access/rights.ts';
import { type ApiContext, freshView, manager } from '../context.ts';
import { parseFilters, untilFilter } from '../filters.ts';
import { param } from '../query.ts';
import { imageDocuments } from './convert.ts';

const isFalse = (value: string) => value === 'false' || value === '0';
const listKeys = new Set(['dangling', 'reference']);
const pruneKeys = new Set(['dangling', 'until']);

export function imageRoutes(app: FastifyInstance, context: ApiContext): void {
  const { respond, clock } = context;
  const list = () => manager(context).call('image.list', {});

  app.get('/images/json', async (request, reply) => {
    const filters = parseFilters(param(request, 'filters'), listKeys);
    const images = imageDocuments(freshView(context), await list()).filter(
      ({ RepoTags: tags, RepoDigests: digests }) =>
        filters.any('dangling', (value) => isFalse(value) === tags.length > 0) &&
        filters.any('reference', (wanted) => [...tags, ...digests].some((name) => matchesReference(name, wanted))),
    );
    return respond.json(reply, images);
  });

  app.get('/tscluster/images', async (_request, reply) => respond.json(reply, await list()));

  app.post('/images/prune', async (request, reply) => {
    const filters = parseFilters(param(request, 'filters'), pruneKeys);
    // Docker's client sends `--all` as `dangling=false`.
    const all = filters.get('dangling').some(isFalse);
    const until = filters.has('until') ? { until: untilFilter(filters, clock.now()) } : {};
    const { images, totalBytes, warnings } = await controlOf(context, request).call('image.prune', { all, ...until });
    const ImagesDeleted = images.map(({ name, hostname }) => ({ Deleted: name, Node: hostname }));
    return respond.json(reply, { ImagesDeleted, SpaceReclaimed: totalBytes, Warnings: warnings });
  });
}

/** `wanted` is a repository, a whole name, or the start of one followed by `*`. */
function matchesReference(name: string, wanted: string): boolean {
  return wanted.endsWith('*') ? name.startsWith(wanted.slice(0, -1)) : name === wanted || name.startsWith(`${wanted}:`);
}
