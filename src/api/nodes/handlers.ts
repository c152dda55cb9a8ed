import type { FastifyInstance } from 'fastify';
import { lookup } from '../../model/lookup.ts';
import type { RaftMemberInfo } from '../../model/messages/control.ts';
import type { Node } from '../../model/objects.ts';
import type { ClusterView } from '../../model/view.ts';
import { controlOf } from '../access/rights.ts';
import { decodeBody } from '../body.ts';
import { jsonArray, memoJson, withMember } from '../cache.ts';
import { findByIds } from '../candidates.ts';
import { type ApiContext, freshView, manager } from '../context.ts';
import { type Filters, parseFilters } from '../filters.ts';
import { flag, param, pathId, versionParam } from '../query.ts';
import { nodeSpec } from '../schemas.ts';
import { convertNode, managerStatus } from './convert.ts';

const filterKeys = new Set(['id', 'name', 'label', 'node.label', 'role', 'membership']);

export function addNodeHandlers(app: FastifyInstance, context: ApiContext): void {
  const { respond, cache } = context;

  app.get('/nodes', (request, reply) => {
    const view = freshView(context);
    const members = manager(context).members();
    const text = param(request, 'filters');
    const key = `nodes ${signature(members)} ${text}`;
    return respond.buffer(
      reply,
      cache.get(view, key, () => listNodes(view, members, text)),
    );
  });

  app.get('/nodes/:id', (request, reply) => {
    const view = freshView(context);
    const node = lookup(view, 'node', pathId(request));
    return respond.buffer(reply, Buffer.from(render(node, manager(context).members())));
  });

  app.post('/nodes/:id/update', async (request, reply) => {
    const control = controlOf(context, request);
    const version = versionParam(request, 'node');
    const spec = decodeBody(request.body, nodeSpec);
    await control.call('node.update', { id: pathId(request), version, spec });
    return respond.empty(reply);
  });

  app.post('/tscluster/nodes/:id/dry-run', async (request, reply) => {
    const control = controlOf(context, request);
    const change = flag(request, 'remove') ? {} : { spec: decodeBody(request.body, nodeSpec) };
    return respond.json(reply, await control.call('node.dryRun', { id: pathId(request), ...change }));
  });

  app.post('/tscluster/nodes/:id/readmit', async (request, reply) => {
    await controlOf(context, request).call('node.readmit', { id: pathId(request) });
    return respond.empty(reply);
  });

  app.delete('/nodes/:id', async (request, reply) => {
    await controlOf(context, request).call('node.remove', { id: pathId(request), force: flag(request, 'force') });
    return respond.empty(reply);
  });
}

const nodeJson = memoJson(convertNode);

/**
 * Describes the Raft members for the cache key, because reachability changes without a store write.
 */
function signature(members: readonly RaftMemberInfo[]): string {
  return members
    .map((member) => `${member.nodeId}:${String(member.leader)}:${member.reachability}:${member.addr}`)
    .join();
}

function render(node: Node, members: readonly RaftMemberInfo[]): string {
  const member = members.find((candidate) => candidate.nodeId === node.id);
  const status = managerStatus(node, member);
  return status === undefined ? nodeJson(node) : withMember(nodeJson(node), 'ManagerStatus', status);
}

function listNodes(view: ClusterView, members: readonly RaftMemberInfo[], text: string): string {
  const filters = parseFilters(text, filterKeys);
  const hasRole = filters.words('role', (role) => ['manager', 'worker'].includes(role));
  const hasMembership = filters.words('membership', (membership) => ['accepted', 'pending'].includes(membership));
  const items: string[] = [];
  for (const node of findByIds(view, 'node', filters)) {
    if (hasRole(node.spec.Role) && hasMembership('accepted') && matches(node, filters))
      items.push(render(node, members));
  }
  return jsonArray(items);
}

function matches(node: Node, filters: Filters): boolean {
  return (
    filters.prefix('id', node.id) &&
    filters.prefix('name', node.description?.hostname ?? '') &&
    filters.labels('label', node.description?.engine.labels ?? {}) &&
    filters.labels('node.label', node.spec.Labels)
  );
}
