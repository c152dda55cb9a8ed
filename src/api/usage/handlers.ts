/** `GET /tscluster/usage?service=&task=&node=&history=1`, answered with a `ClusterUsage`. */
import type { FastifyInstance, FastifyRequest } from 'fastify';
import { defined } from '../../lib/defined.ts';
import { ClusterError, messageOf } from '../../lib/errors.ts';
import { lookup } from '../../model/lookup.ts';
import {
  addHistories,
  addUsage,
  type ClusterUsage,
  type NodeUsage,
  noUsage,
  type UsageQuery,
  type UsageRates,
  usageStepMs,
} from '../../model/messages/usage.ts';
import type { Node } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { UsageReader } from '../../rpc/usage-reader.ts';
import { type ApiContext, freshView, manager } from '../context.ts';
import { flag, param } from '../query.ts';

const requestsMax = 64;

const readers = new WeakMap<ApiContext, UsageReader>();

/**
 * Returns the API's reader of usage. All handlers share one reader, so that its bound on streams
 * holds for all of them together.
 */
export function usageReaderOf(context: ApiContext): UsageReader {
  return readers.getOrInsertComputed(
    context,
    () => new UsageReader(context.clock, (id) => manager(context).openStream(id)),
  );
}

export function addUsageHandlers(app: FastifyInstance, context: ApiContext): void {
  const reader = usageReaderOf(context);
  let requests = 0;

  app.get('/tscluster/usage', async (request, reply) => {
    const view = freshView(context);
    const isLimited = context.limited !== undefined;
    const { nodes, query } = selection(view, request, isLimited);
    if (requests >= requestsMax)
      throw new ClusterError('exhausted', `${requestsMax} requests for usage wait at this manager: try again later`);
    const answers = new Map<string, NodeUsage>();
    const unreported: Record<string, string> = {};
    const ask = async (node: Node) => {
      try {
        answers.set(node.id, await reader.read(node, query));
      } catch (error) {
        unreported[node.id] = messageOf(error);
      }
    };
    requests += 1;
    await Promise.all(nodes.map(ask));
    requests -= 1;
    const at = context.clock.now();
    const history = historyOf([...answers.values()], at);
    const usage: ClusterUsage = { ...current(view, answers), unreported, at, history };
    // A host's figures include the tasks of other stacks.
    return context.respond.json(reply, isLimited ? { ...usage, nodes: {}, isLimited } : usage);
  });
}

/**
 * Chooses the nodes to ask, and builds their query. For a service, the nodes of its ended tasks are
 * asked too, because they have a part of its history. A limited access asks only the nodes of its
 * tasks, and never for the history of a whole host.
 */
function selection(
  view: ClusterView,
  request: FastifyRequest,
  isLimited: boolean,
): { nodes: readonly Node[]; query: UsageQuery } {
  const named = <T extends 'service' | 'task' | 'node'>(table: T) =>
    param(request, table) === '' ? undefined : lookup(view, table, param(request, table));
  const [service, task, node] = [named('service'), named('task'), named('node')];
  const tasks = task === undefined ? service && [...view.tasksOfService(service.id)] : [task];
  const asked = tasks ?? (isLimited ? [...view.list('task')] : undefined);
  const nodeIds = asked && new Set(asked.map(({ nodeId }) => nodeId));
  const history = flag(request, 'history') && (tasks !== undefined || !isLimited);
  return {
    nodes: (node === undefined ? [...view.list('node')] : [node]).filter(({ id }) => nodeIds?.has(id) ?? true),
    query: { ...defined({ serviceId: service?.id, taskId: task?.id }), history },
  };
}

function current(view: ClusterView, answers: ReadonlyMap<string, NodeUsage>) {
  const tasks: Record<string, UsageRates> = {};
  const services: Record<string, UsageRates> = {};
  const nodes: Record<string, UsageRates> = {};
  for (const [nodeId, usage] of answers) {
    nodes[nodeId] = usage.host;
    for (const [taskId, rates] of Object.entries(usage.tasks)) {
      const task = view.get('task', taskId);
      if (task?.nodeId !== nodeId) continue; // a node reports only its own tasks
      tasks[taskId] = rates;
      services[task.serviceId] = addUsage(services[task.serviceId] ?? noUsage, rates);
    }
  }
  return { tasks, services, nodes };
}

function historyOf(answers: readonly NodeUsage[], now: number): ClusterUsage['history'] {
  return addHistories(answers.map(({ history }) => history))
    .flatMap((rates, age) => (rates === null ? [] : [{ at: now - age * usageStepMs, ...rates }]))
    .reverse();
}
