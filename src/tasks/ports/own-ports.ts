/**
 * The ports on which each task of a service is reached. A release that changes a route's port, or
 * the target of a published port, does not change where the tasks of earlier releases listen. Pure.
 */
import type { Service, Task } from '../../model/objects.ts';
import { revisionsOf } from '../../model/releases/revisions.ts';
import { type Route, routeAddress } from '../../model/routes/route.ts';
import { routesOf } from '../../model/routes/routing.ts';
import type { PortConfig, ServiceSpec, TaskSpec } from '../../model/spec.ts';
import { hostIpOf, portKey, publishMode } from '../../model/values/ports.ts';
import type { ClusterView } from '../../model/view.ts';
import { isSameExceptPlacement } from '../up-to-date.ts';

/** A task, or the template of a new one. */
export type TaskOrigin = Pick<Task, 'spec' | 'serviceLabels' | 'endpoint'>;
type ReleaseSpec = Pick<ServiceSpec, 'Labels' | 'EndpointSpec'>;

/** Caches the search in the revisions, which change only together with their service. */
const found = new WeakMap<Service, WeakMap<TaskSpec, ReleaseSpec>>();

/**
 * Finds the last spec of the service that had the task's template. So a port that is corrected
 * without a new release holds at once, and still holds during the next update. Another
 * placement is no new release, since it may keep the task.
 */
function findReleaseSpec(task: TaskOrigin, service: Service, view: ClusterView): ReleaseSpec {
  if (task.spec === service.spec.TaskTemplate) return service.spec;
  const known = found.get(service) ?? new WeakMap<TaskSpec, ReleaseSpec>();
  const hasTemplate = ({ spec }: Pick<Service, 'spec'>): boolean => isSameExceptPlacement(task.spec, spec.TaskTemplate);
  const search = (): ReleaseSpec | undefined =>
    (hasTemplate(service) ? service : revisionsOf(view, service.id).findLast(hasTemplate))?.spec;
  const spec = known.get(task.spec) ?? search() ?? { Labels: task.serviceLabels, EndpointSpec: task.endpoint };
  found.set(service, known.set(task.spec, spec));
  return spec;
}

/**
 * Lists the service's routes, each with the port and protocol that it had with the task's release.
 * A route that is newer than that release stays as it is.
 */
export function listOwnRoutes(task: TaskOrigin, service: Service, view: ClusterView): readonly Route[] {
  const routes = routesOf(service.spec);
  const release = routes.length === 0 ? service.spec : findReleaseSpec(task, service, view);
  if (release === service.spec) return routes;
  const earlier = new Map(routesOf(release).map((route) => [routeAddress(route), route]));
  return routes.map((route) => {
    const { port, protocol } = earlier.get(routeAddress(route)) ?? route;
    const isSame = port === route.port && protocol === route.protocol;
    return isSame || port === undefined || route.port === undefined ? route : { ...route, port, protocol };
  });
}

/** Returns the target that one of the service's ingress ports had with the task's release. */
export function findOwnTarget(task: TaskOrigin, port: PortConfig, service: Service, view: ClusterView): number {
  const keyOf = (one: PortConfig): string => `${publishMode(one)} ${portKey(one, one.PublishedPort ?? 0)}`;
  const { Ports: earlier = [] } = findReleaseSpec(task, service, view).EndpointSpec ?? {};
  const alike = earlier.filter((one) => keyOf(one) === keyOf(port));
  return (alike.find(({ HostIP }) => hostIpOf(HostIP) === hostIpOf(port.HostIP)) ?? alike[0] ?? port).TargetPort;
}

/**
 * Translates some of a task's routed ports into those to which the same routes lead for a
 * successor. Without one, they are those of the service's present spec.
 */
export function translatePorts(
  task: TaskOrigin,
  ports: readonly number[],
  { service, view, successor }: { service: Service; view: ClusterView; successor?: TaskOrigin },
): readonly number[] {
  if (ports.length === 0) return [];
  const own = listOwnRoutes(task, service, view);
  const next = successor === undefined ? routesOf(service.spec) : listOwnRoutes(successor, service, view);
  return [...new Set(next.flatMap(({ port }, at) => (port && ports.includes(own[at]?.port ?? 0) ? port : [])))];
}
