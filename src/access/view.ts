/**
 * The store as a limited access sees it. A new table or method does not compile without its line.
 */
import { isGranted, type Limit, type Named, noStacks, owns, ownsName } from '../model/access.ts';
import type { TableName, Tables } from '../model/objects.ts';
import type { ClusterView } from '../model/view.ts';

export function readLimit(view: ClusterView, accessId: string): Limit {
  return view.get('access', accessId)?.limit ?? noStacks;
}

/** Whether the volume is of the limit's stacks: by its name or, if it is kept, by its service. */
export function isOwnVolume(view: ClusterView, limit: Limit, name: string): boolean {
  const { keptFor, spec } = view.get('volume', name) ?? {};
  return keptFor && spec ? owns(limit, { Name: keptFor.service, Labels: spec.Labels }) : ownsName(limit, name);
}

export function seesVolume(view: ClusterView, limit: Limit, name: string): boolean {
  return isOwnVolume(view, limit, name) || isGranted(limit, `volume=${name}:ro`);
}

function mayUse(limit: Limit, kind: string, spec: Named): boolean {
  return owns(limit, spec) || isGranted(limit, `${kind}=${spec.Name}`);
}

const sees: { readonly [T in TableName]: (limit: Limit, object: Tables[T], view: ClusterView) => boolean } = {
  node: () => true,
  // These four tables are not filtered, because the allowed API routes only look objects up in
  // them, and show none of their keys or tokens.
  cluster: () => true,
  access: () => true,
  image: () => true,
  certificate: () => true,
  service: (limit, { spec }) => owns(limit, spec),
  revision: (limit, { spec }) => owns(limit, spec),
  task: (limit, { serviceName, serviceLabels }) => owns(limit, { Name: serviceName, Labels: serviceLabels }),
  secret: (limit, { spec }) => mayUse(limit, 'secret', spec) || mayUse(limit, 'route-secret', spec),
  config: (limit, { spec }) => mayUse(limit, 'config', spec),
  network: (limit, { spec }) => mayUse(limit, 'network', spec),
  volume: (limit, { id }, view) => seesVolume(view, limit, id),
  backup: (limit, { id }, view) => seesVolume(view, limit, id),
  move: (limit, { volumes }, view) => volumes.every((name) => seesVolume(view, limit, name)),
};

/**
 * Returns the view of a limited access. The view follows the store, and so also each change of the
 * access.
 */
export function limitView(view: ClusterView, accessId: string): ClusterView {
  const one = <T extends TableName>(table: T, object: Tables[T] | undefined) =>
    object !== undefined && sees[table](readLimit(view, accessId), object, view) ? object : undefined;
  const all = <T extends TableName>(table: T, objects: Iterable<Tables[T]>) =>
    [...objects].filter((object) => one(table, object));
  return {
    whole: view,
    get version() {
      return view.version;
    },
    get changedAt() {
      return view.changedAt;
    },
    get: (table, id) => one(table, view.get(table, id)),
    list: (table) => all(table, view.list(table)),
    count: (table) => all(table, view.list(table)).length,
    cluster: () => view.cluster(),
    serviceByName: (name) => one('service', view.serviceByName(name)),
    secretByName: (name) => one('secret', view.secretByName(name)),
    configByName: (name) => one('config', view.configByName(name)),
    networkByName: (name) => one('network', view.networkByName(name)),
    versionsOf: (kind, name) => all(kind, view.versionsOf(kind, name)),
    tasksOfService: (id) => all('task', view.tasksOfService(id)),
    tasksOfNode: (id) => all('task', view.tasksOfNode(id)),
    tasksOfSlot: (id, slot) => all('task', view.tasksOfSlot(id, slot)),
    tasksUsingNetwork: (id) => all('task', view.tasksUsingNetwork(id)),
    servicesOfStack: (name) => all('service', view.servicesOfStack(name)),
    servicesBy: (index, key) => all('service', view.servicesBy(index, key)),
    servicesUsingSecret: (id) => all('service', view.servicesUsingSecret(id)),
    servicesUsingConfig: (id) => all('service', view.servicesUsingConfig(id)),
    servicesUsingVolume: (name) => all('service', view.servicesUsingVolume(name)),
    servicesUsingNetwork: (id) => all('service', view.servicesUsingNetwork(id)),
    nodesByHostname: (name) => view.nodesByHostname(name),
    nodesWithVolume: (name) => view.nodesWithVolume(name),
    unreportedNodes: () => view.unreportedNodes(),
    idsByPrefix: (table, prefix, most) =>
      view.idsByPrefix(table, prefix, most).filter((id) => one(table, view.get(table, id))),
  };
}
