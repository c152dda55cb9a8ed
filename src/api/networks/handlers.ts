import type { FastifyInstance, FastifyRequest } from 'fastify';
import type { Clock } from '../../lib/clock.ts';
import { ClusterError } from '../../lib/errors.ts';
import { find } from '../../model/lookup.ts';
import { listWaitingUsers } from '../../model/services/next-spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { controlOf } from '../access/rights.ts';
import { decodeBody } from '../body.ts';
import { type ApiContext, freshView } from '../context.ts';
import { type Filters, parseFilters, untilFilter } from '../filters.ts';
import { patternMatcher } from '../patterns.ts';
import { flag, param, pathId } from '../query.ts';
import { networkSpec } from '../schemas.ts';
import {
  convertIngress,
  convertNetwork,
  ingressNetwork,
  isPredefined,
  type NetworkDocument,
  predefinedNetworks,
} from './convert.ts';
import { containersHere, networkDetails } from './verbose.ts';

const filterKeys = new Set(['id', 'name', 'label', 'driver', 'scope', 'type', 'dangling']);
const pruneKeys = new Set(['label', 'label!', 'until']);

export function addNetworkHandlers(app: FastifyInstance, context: ApiContext): void {
  const { respond } = context;

  app.get('/networks', (request, reply) => {
    const filters = parseFilters(param(request, 'filters'), filterKeys);
    const view = viewIfManager(context);
    return respond.json(reply, listNetworks(view, filters, context.clock));
  });

  app.get('/networks/:id', (request, reply) => {
    const found = findNetwork(context, pathId(request), {
      scope: param(request, 'scope'),
      verbose: flag(request, 'verbose'),
    });
    if (found === undefined) throw new ClusterError('not_found', `network ${pathId(request)} not found`);
    return respond.json(reply, found);
  });

  app.post('/networks/create', async (request, reply) => {
    const spec = decodeBody(request.body, networkSpec);
    refuseWorker(context);
    const control = controlOf(context, request);
    const { id, warnings } = await control.call('network.create', { spec });
    return respond.json(reply, { Id: id, Warning: warnings.join('; ') }, 201);
  });

  app.delete('/networks/:id', async (request, reply) => {
    await controlOf(context, request).call('network.remove', { id: pathId(request) });
    return respond.empty(reply, 204);
  });

  app.post('/networks/prune', async (request, reply) => {
    const filters = parseFilters(param(request, 'filters'), pruneKeys);
    return respond.json(reply, { NetworksDeleted: await prune(context, request, filters) });
  });
}

/** Refuses to create a network on a worker, with Docker's error message. */
function refuseWorker({ node }: ApiContext): void {
  if (node.manager() !== undefined || node.info().state !== 'active') return;
  throw new ClusterError(
    'permission_denied',
    'Cannot create a multi-host network from a worker node. Please create the network from a manager node.',
  );
}

/**
 * Returns the view, or undefined if this node is no manager. That is no error, because a node
 * outside a swarm still has its local networks.
 */
function viewIfManager(context: ApiContext): ClusterView | undefined {
  return context.node.manager() === undefined ? undefined : freshView(context);
}

function listNetworks(view: ClusterView | undefined, filters: Filters, clock: Clock): readonly NetworkDocument[] {
  filters.check('type', (type) => type === 'builtin' || type === 'custom');
  const [hasId, isNamed] = [patternMatcher(filters.get('id'), clock), patternMatcher(filters.get('name'), clock)];
  const dangling = filters.flag('dangling');
  const stored = view === undefined ? [] : [...view.list('network')];
  return [...predefinedNetworks('local'), ...stored.map(convertNetwork), ...ingressNetworks(view)].filter(
    (network) =>
      hasId(network.Id) &&
      isNamed(network.Name) &&
      filters.labels('label', network.Labels) &&
      filters.exact('driver', network.Driver) &&
      filters.exact('scope', network.Scope) &&
      filters.exact('type', isPredefined(network) ? 'builtin' : 'custom') &&
      (dangling === undefined || dangling === (!isPredefined(network) && !isUsed(view, network.Id))),
  );
}

/** Lists the ingress network, or nothing until there is a cluster. */
function ingressNetworks(view: ClusterView | undefined): readonly NetworkDocument[] {
  const cluster = view?.cluster();
  return cluster === undefined ? [] : [convertIngress(cluster)];
}

function isUsed(view: ClusterView | undefined, id: string): boolean {
  const whole = view?.whole ?? view;
  for (const _ of whole?.servicesUsingNetwork(id) ?? []) return true;
  return whole !== undefined && listWaitingUsers(whole, id).length > 0;
}

interface Look {
  readonly scope: string;
  readonly verbose: boolean;
}

function findNetwork(context: ApiContext, reference: string, { scope, verbose }: Look): object | undefined {
  const predefined = predefinedNetworks(scope === 'swarm' ? 'swarm' : 'local');
  const known = predefined.find((network) => network.Name === reference);
  if (known !== undefined && (scope === '' || scope === known.Scope)) return known;
  const view = scope === '' || scope === 'swarm' ? viewIfManager(context) : undefined;
  if (reference === ingressNetwork) return ingressNetworks(view)[0];
  const network = view && find(view, 'network', reference);
  if (view === undefined || network === undefined) return undefined;
  return {
    ...convertNetwork(network),
    Containers: containersHere(view, network, context.node.info().nodeId),
    ...(verbose ? networkDetails(view, network) : {}),
  };
}

/** Removes unused networks. A network that a service has begun to use in the meantime is left. */
async function prune(context: ApiContext, request: FastifyRequest, filters: Filters): Promise<readonly string[]> {
  const view = freshView(context);
  const until = untilFilter(filters, context.clock.now());
  const unused = [...view.list('network')].filter(
    ({ id, meta, spec }) => filters.selectsLabels(spec.Labels) && meta.createdAt <= until && !isUsed(view, id),
  );
  const removed: string[] = [];
  for (const network of unused) {
    try {
      await controlOf(context, request).call('network.remove', { id: network.id });
      removed.push(network.spec.Name);
    } catch (error) {
      if (!(error instanceof ClusterError) || !['failed_precondition', 'not_found'].includes(error.kind)) throw error;
    }
  }
  return removed;
}
