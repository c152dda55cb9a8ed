/**
 * The containers of the whole cluster. Lists and details come from this manager's copy of the
 * state: nodes are asked only about their images, and for the results of health checks.
 */

import type { FastifyInstance, FastifyRequest } from 'fastify';
import { invalid } from '../../lib/errors.ts';
import { clusterNetworkOf } from '../../model/cluster/labels.ts';
import type { Task } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { isReadOnly } from '../access/rights.ts';
import { type ApiContext, freshView, manager } from '../context.ts';
import { parseFilters } from '../filters.ts';
import { hideTaskValues } from '../hidden-values.ts';
import { imageIdPattern } from '../images/select.ts';
import { maskService } from '../passwords.ts';
import { flag, param, pathId } from '../query.ts';
import { convertService } from '../services/convert.ts';
import { convertTask } from '../tasks/convert.ts';
import { unknown } from '../volumes/convert.ts';
import { type ContainerFacts, inspectedContainer, listedContainer } from './convert.ts';
import { findContainer, serviceNamed } from './find.ts';
import { askContainerNode } from './node-facts.ts';
import { filterKeys, selectContainers } from './select.ts';

export function addContainerHandlers(app: FastifyInstance, context: ApiContext): void {
  const { respond, clock } = context;

  app.get('/containers/json', async (request, reply) => {
    const containers = await listContainers(context, request);
    const view = freshView(context);
    const shown = isReadOnly(context, request) ? containers.map(hideTaskValues) : containers;
    return respond.json(
      reply,
      shown.map((task) => ({ ...listedContainer(view, task, clock.now()), ...sizes(request) })),
    );
  });

  app.get('/containers/:id/json', async (request, reply) => {
    const view = freshView(context);
    const reference = pathId(request);
    const task = findContainer(view, reference);
    const facts = await readVisibleFacts(context, request, task);
    const isMasked = isReadOnly(context, request);
    const inspected = inspectedContainer(view, isMasked ? hideTaskValues(task) : task, facts);
    const container = { ...inspected, ...sizes(request) };
    const object = swarmObject(view, reference, isMasked);
    return respond.json(reply, object === undefined ? container : { ...object, ...container, Id: object.ID });
  });
}

/**
 * Asks the node for what the caller may see. Images may have passwords built in, so as with `image
 * inspect`, read-only access gets only their labels, and access that is limited to stacks nothing.
 */
async function readVisibleFacts(context: ApiContext, request: FastifyRequest, task: Task): Promise<ContainerFacts> {
  const { log, image } = await askContainerNode(context, task, context.limited === undefined);
  return { log, image: isReadOnly(context, request) ? { labels: image?.labels ?? {} } : image };
}

/**
 * Returns the document of the service or task with this id or name. `docker inspect` tries
 * containers first and prints that response, so the response must include the service or task
 * fields that scripts expect.
 */
function swarmObject(view: ClusterView, reference: string, isMasked: boolean) {
  const task = view.get('task', reference);
  if (task !== undefined) return convertTask(isMasked ? hideTaskValues(task) : task, view.get('node', task.nodeId));
  const service = serviceNamed(view, reference);
  if (service === undefined) return undefined;
  return convertService(isMasked ? maskService(service) : service, clusterNetworkOf(view.cluster()).ingressPool);
}

async function listContainers(context: ApiContext, request: FastifyRequest): Promise<readonly Task[]> {
  const filters = parseFilters(param(request, 'filters'), filterKeys);
  const limit = Number(param(request, 'limit') || 0);
  if (!Number.isSafeInteger(limit)) throw invalid(`invalid limit '${param(request, 'limit')}'`);
  const namesImageId = filters.get('ancestor').some((text) => imageIdPattern.test(text.replace(/^[^@]*@/, '')));
  const images = namesImageId ? (await manager(context).call('image.list', {})).images : [];
  const all = flag(request, 'all') || limit > 0;
  const found = selectContainers(freshView(context), { filters, all, images, clock: context.clock });
  return limit > 0 ? found.slice(0, limit) : found;
}

/**
 * Returns the size fields, if the client asks for them. Their value is "unknown", because nodes do
 * not measure the files of a container. Docker answers the same where it cannot measure.
 */
function sizes(request: FastifyRequest) {
  return flag(request, 'size') ? { SizeRw: unknown, SizeRootFs: unknown } : {};
}
