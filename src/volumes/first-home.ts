/** Finds the node that already has the files of a new service's binds. Pure. */

import type { NodeReply } from '../model/messages/node-request.ts';
import type { Node, Service } from '../model/objects.ts';
import { stackLabel } from '../model/services/labels.ts';
import type { ServiceSpec } from '../model/spec.ts';
import { constraintsMatch } from '../model/values/constraint.ts';
import type { ClusterView } from '../model/view.ts';
import type { BindHome } from '../model/volumes/bind.ts';
import { imaginedTask } from '../tasks/hypothetical-task.ts';
import { hostnameOf } from '../tasks/name.ts';
import { expandSource, listDataBinds } from './binds.ts';
import { isReady, type Sight } from './checks/left-files.ts';

/**
 * Returns the record with which the service begins, so that its first task does not start on an
 * empty folder beside a node that has the files. Without files, a node that has the paths is
 * preferred. Undefined: the nodes that fit are alike, or a removed service of this name has left a
 * record, which then counts.
 */
export function findFirstHome({ view, look }: Sight, service: Pick<Service, 'id' | 'spec'>): BindHome | undefined {
  const { id, spec } = service;
  const task = imaginedTask(service);
  const sources = listDataBinds(view, task, spec);
  const findFiles = (node: Node, source: string): NodeReply | undefined => {
    const path = expandSource(source, { ...task, nodeId: node.id }, node);
    const reply = path === undefined ? 'unknown' : look(node.id, { kind: 'findFiles', path });
    // A silent node wins no first task, and loses none that a record gives it.
    return reply === 'unknown' ? undefined : reply;
  };
  const makeHome = (node: Node, filled: readonly string[]): BindHome => ({
    service: spec.Name,
    serviceId: id,
    nodeId: node.id,
    hostname: hostnameOf(node),
    filled,
  });
  const former = sources.length === 0 ? undefined : findFormerHome(view, spec, sources);
  if (former?.service === spec.Name) return undefined;
  const formerNode = view.get('node', former?.nodeId ?? '');
  if (former !== undefined && formerNode !== undefined) {
    // Its owner may have emptied the folders, to begin anew.
    const stays = (source: string) =>
      former.filled.includes(source) && findFiles(formerNode, source)?.hasFiles !== false;
    return makeHome(formerNode, sources.filter(stays));
  }
  const nodes = (sources.length === 0 ? [] : [...view.list('node')])
    .filter((node) => isReady(node) && node.spec.Availability === 'active')
    .filter((node) => constraintsMatch(spec.TaskTemplate.Placement?.Constraints, node));
  if (nodes.length < 2) return undefined;
  const found = nodes.map((node) => {
    const replies = sources.map((source) => findFiles(node, source));
    const filled = sources.filter((_, at) => replies[at]?.hasFiles);
    return { node, filled, paths: replies.filter((reply) => reply?.hasPath).length };
  });
  type Found = (typeof found)[number];
  const compare = (one: Found, other: Found) => other.filled.length - one.filled.length || other.paths - one.paths;
  const best = found.reduce((one, other) => (compare(one, other) <= 0 ? one : other));
  return found.every((one) => compare(one, best) === 0) ? undefined : makeHome(best.node, best.filled);
}

/**
 * Finds the last record of a removed service that had files in these binds: one of this name, or
 * of the stack, as before a rename. Its node may be down, and another may have an outdated copy.
 */
function findFormerHome(view: ClusterView, spec: ServiceSpec, sources: readonly string[]): BindHome | undefined {
  const stack = spec.Labels[stackLabel];
  const isFormer = ({ service, nodeId, filled }: BindHome): boolean => {
    const node = view.get('node', nodeId);
    const fits = node !== undefined && constraintsMatch(spec.TaskTemplate.Placement?.Constraints, node);
    const isRemoved =
      stack !== undefined &&
      service.startsWith(`${stack}_`) &&
      (view.whole ?? view).serviceByName(service) === undefined;
    return (service === spec.Name || (fits && isRemoved)) && filled.some((source) => sources.includes(source));
  };
  return view.cluster()?.bindHomes?.findLast(isFormer);
}
