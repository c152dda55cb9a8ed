/**
 * The containers of the whole cluster. Lists and details come from this manager's copy of the
 * state: no node is asked.
 */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { invalid } from '../../lib/errors.ts';
import { clusterNetworkOf } from '../../model/cluster-labels.ts';
import { lookup } from '../../model/lookup.ts';
import type { Task } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { containerId } from '../../tasks/container-id.ts';
import { containerLabels, taskName } from '../../tasks/name.ts';
import { hasContainer, isRemnant } from '../../tasks/task.ts';
import { type ApiContext, freshView } from '../context.ts';
import { type Filters, parseFilters } from '../filters.ts';
import { flag, param, pathId } from '../query.ts';
import { convertService } from '../services/convert.ts';
import { convertTask } from '../tasks/convert.ts';
import { inspectedContainer, listedContainer, stateOf } from './convert.ts';
import { findContainer, serviceNamed } from './find.ts';

const filterKeys = new Set(['id', 'name', 'label', 'status', 'exited', 'ancestor', 'network', 'node', 'is-task']);
const states = ['created', 'restarting', 'running', 'removing', 'paused', 'exited', 'dead'];

export function containerRoutes(app: FastifyInstance, context: ApiContext): void {
  const { respond, clock } = context;

  app.get('/containers/json', (request, reply) => {
    const view = freshView(context);
    const containers = listContainers(view, request);
    return respond.json(
      reply,
      containers.map((task) => listedContainer(view, task, clock.now())),
    );
  });

  app.get('/containers/:id/json', (request, reply) => {
    const view = freshView(context);
    const reference = pathId(request);
    const container = inspectedContainer(view, findContainer(view, reference));
    const object = swarmObject(view, reference);
    return respond.json(reply, object === undefined ? container : { ...object, ...container, Id: object.ID });
  });
}

/**
 * The service or task with this id or name. `docker inspect` tries containers first and prints that
 * response, so it must include the service or task fields that scripts expect.
 */
function swarmObject(view: ClusterView, reference: string) {
  const task = view.get('task', reference);
  if (task !== undefined) return convertTask(task, view.get('node', task.nodeId));
  const service = serviceNamed(view, reference);
  return service === undefined ? undefined : convertService(service, clusterNetworkOf(view.cluster()).ingressPool);
}

/** The newest first. */
function listContainers(view: ClusterView, request: FastifyRequest): readonly Task[] {
  const filters = parseFilters(param(request, 'filters'), filterKeys);
  const limit = Number(param(request, 'limit') || 0);
  if (!Number.isSafeInteger(limit)) throw invalid(`invalid limit '${param(request, 'limit')}'`);
  for (const state of filters.get('status'))
    if (!states.includes(state)) throw invalid(`invalid filter 'status=${state}'`);
  const matches = matcher(view, filters);
  const all = flag(request, 'all') || limit > 0 || filters.has('status') || filters.has('exited');
  const isMeant = (task: Task) =>
    hasContainer(task) && !isRemnant(task) && (all || stateOf(task) === 'running') && matches(task);
  const found = [...view.list('task')].filter(isMeant).reverse();
  return limit > 0 ? found.slice(0, limit) : found;
}

function matcher(view: ClusterView, filters: Filters): (task: Task) => boolean {
  const nodes = new Set(filters.get('node').map((name) => lookup(view, 'node', name).id));
  const networks = new Set(filters.get('network').map((name) => lookup(view, 'network', name).id));
  const names = filters.get('name').map(namePattern);
  return (task) =>
    (nodes.size === 0 || nodes.has(task.nodeId)) &&
    (networks.size === 0 || (task.attachments ?? []).some(({ networkId }) => networks.has(networkId))) &&
    (names.length === 0 || names.some((fits) => fits(taskName(task)))) &&
    filters.any('id', (id) => containerId(task.id).startsWith(id) || task.id.startsWith(id)) &&
    filters.labels('label', containerLabels(task)) &&
    filters.exact('status', stateOf(task)) &&
    filters.any('exited', (code) => stateOf(task) === 'exited' && String(task.status.container?.exitCode) === code) &&
    filters.any('ancestor', (image) => isImage(task, image)) &&
    filters.any('is-task', (wanted) => ['1', 'true'].includes(wanted));
}

/**
 * Docker accepts a regular expression. Only `^`, `$` and literals are supported here, to rule out
 * catastrophic backtracking.
 */
function namePattern(pattern: string): (name: string) => boolean {
  const [, begin, text = '', end] = /^(\^)?\/?(.*?)(\$)?$/s.exec(pattern) ?? [];
  const wanted = text.replace(/\\(.)/gs, '$1');
  if (/(^|[^\\])[*+?()[\]{}|^$]/.test(text))
    throw invalid(`invalid filter 'name=${pattern}': of regular expressions only ^ and $ are supported`);
  return (name) => {
    if (begin !== undefined && end !== undefined) return name === wanted;
    if (begin !== undefined) return name.startsWith(wanted);
    return end === undefined ? name.includes(wanted) : name.endsWith(wanted);
  };
}

/** Matches with or without tag and digest. */
function isImage({ spec }: Task, image: string): boolean {
  const { Image } = spec.ContainerSpec;
  return Image === image || Image.startsWith(`${image}:`) || Image.startsWith(`${image}@`);
}
