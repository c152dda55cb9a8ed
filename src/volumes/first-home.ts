/** Finds the node that already has the files of a new service's binds. Pure. */

import type { Service } from '../model/objects.ts';
import { stackLabel } from '../model/services/labels.ts';
import type { ServiceSpec } from '../model/spec.ts';
import { constraintsMatch } from '../model/values/constraint.ts';
import type { ClusterView } from '../model/view.ts';
import type { BindHome } from '../model/volumes/bind.ts';
import { imaginedTask } from '../tasks/hypothetical-task.ts';
import { hostnameOf } from '../tasks/name.ts';
import { expandSource, findStoredHome, listDataBinds } from '../tasks/volumes/binds.ts';
import { isReady, type Sight } from './left-files.ts';

/**
 * Returns the record with which the service begins, so that its first task does not start on an
 * empty folder beside a node that has the files. Without files, a node that has the paths is
 * preferred. Undefined: the nodes that fit are alike, or an earlier service has left a record.
 */
export function findFirstHome({ view, look }: Sight, service: Pick<Service, 'id' | 'spec'>): BindHome | undefined {
  const { id, spec } = service;
  const task = imaginedTask(service);
  const sources = findStoredHome(view, spec.Name) === undefined ? listDataBinds(view, task, spec) : [];
  const inherited = findFormerHome(view, spec, sources);
  if (inherited !== undefined) return inherited;
  const nodes = (sources.length === 0 ? [] : [...view.list('node')])
    .filter((node) => isReady(node) && node.spec.Availability === 'active')
    .filter((node) => constraintsMatch(spec.TaskTemplate.Placement?.Constraints, node));
  if (nodes.length < 2) return undefined;
  const found = nodes.map((node) => {
    const replies = sources.map((source) => {
      const path = expandSource(source, { ...task, nodeId: node.id }, node);
      return path === undefined ? undefined : look(node.id, { kind: 'findFiles', path });
    });
    const filled = sources.filter((_, at) => replies[at]?.hasFiles);
    return { node, filled, paths: replies.filter((reply) => reply?.hasPath).length };
  });
  type Found = (typeof found)[number];
  const compare = (one: Found, other: Found) => other.filled.length - one.filled.length || other.paths - one.paths;
  const best = found.reduce((one, other) => (compare(one, other) <= 0 ? one : other));
  if (found.every((one) => compare(one, best) === 0)) return undefined;
  const { node, filled } = best;
  return { service: spec.Name, serviceId: id, nodeId: node.id, hostname: hostnameOf(node), filled };
}

/**
 * Takes over the record of a removed service of the stack that had files in these binds, as after a
 * rename. Its node may be down, and another one may have an outdated copy.
 */
function findFormerHome(view: ClusterView, spec: ServiceSpec, sources: readonly string[]): BindHome | undefined {
  const stack = spec.Labels[stackLabel];
  const isFormer = ({ service, nodeId, filled }: BindHome): boolean => {
    const node = view.get('node', nodeId);
    const fits = node !== undefined && constraintsMatch(spec.TaskTemplate.Placement?.Constraints, node);
    const isRemoved = service.startsWith(`${stack}_`) && (view.whole ?? view).serviceByName(service) === undefined;
    return fits && isRemoved && filled.some((source) => sources.includes(source));
  };
  const home = stack === undefined || sources.length === 0 ? undefined : view.cluster()?.bindHomes?.findLast(isFormer);
  return home && { ...home, service: spec.Name, rejections: [] };
}
