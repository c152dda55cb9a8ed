/** Warnings about what routes serve, to whom and where. None of them changes anything. Pure. */
import { groupBy } from '../../lib/group-by.ts';
import type { Node, Service } from '../../model/objects.ts';
import { listProtections, routeAddress } from '../../model/routes.ts';
import { clusterRoutes, isProxyNode, type ServiceRoute } from '../../model/routing.ts';
import { stackLabel } from '../../model/service-labels.ts';
import type { ClusterView } from '../../model/view.ts';
import { hostnameOf } from '../../tasks/name.ts';

export interface Exposure {
  readonly kind: 'open-route' | 'shared-host';
  readonly text: string;
  /** The plan of each of these services tells of it. */
  readonly serviceIds: readonly string[];
}

const stackOf = ({ spec }: Service) => spec.Labels[stackLabel];

/** Finds what a whole plan leaves open, or takes. Its single steps may do so for a moment. */
export function findExposures(before: ClusterView, after: ClusterView): readonly Exposure[] {
  const known = new Set(clusterRoutes(before).map(({ route }) => routeAddress(route)));
  const hosts = groupBy(clusterRoutes(after), ({ route }) => route.host);
  return [...hosts.values()].flatMap((ofHost) =>
    ofHost.flatMap((one) => [
      ...warnOfOpenPath(one, ofHost),
      ...(known.has(routeAddress(one.route)) ? [] : warnOfSharedHost(one, ofHost)),
    ]),
  );
}

/** A redirect shows nothing, and cannot have a password. */
function warnOfOpenPath({ service, route }: ServiceRoute, ofHost: readonly ServiceRoute[]): readonly Exposure[] {
  if (route.redirect !== undefined) return [];
  const listLacking = (other: ServiceRoute) => listProtections(other.route).filter((key) => route[key] === undefined);
  const above = ofHost.find((other) => route.path.startsWith(`${other.route.path}/`) && listLacking(other).length > 0);
  if (above === undefined) return [];
  const keys = `"${listLacking(above).join('" and "')}"`;
  const text = `route ${routeAddress(route)} of ${service.spec.Name} lacks the ${keys} of ${routeAddress(above.route)}: a route inherits nothing, so give it its own unless it should be open`;
  return [{ kind: 'open-route', text, serviceIds: [service.id, above.service.id] }];
}

function warnOfSharedHost({ service, route }: ServiceRoute, ofHost: readonly ServiceRoute[]): readonly Exposure[] {
  const other = ofHost.find((one) => stackOf(one.service) !== stackOf(service))?.service;
  if (other === undefined) return [];
  const owner = stackOf(other) === undefined ? `service ${other.spec.Name}` : `stack ${stackOf(other)}`;
  const text = `route ${routeAddress(route)} of ${service.spec.Name} takes a part of a host that ${owner} serves: give it another host, unless both should share this one`;
  return [{ kind: 'shared-host', text, serviceIds: [service.id] }];
}

/** A drain moves tasks, but neither the proxy nor its visitors. */
export function warnOfDrainedProxy(view: ClusterView, node: Node): readonly string[] {
  const isServing = node.status.state !== 'down' && isProxyNode(view, node) && clusterRoutes(view).length > 0;
  if (node.spec.Availability !== 'drain' || !isServing) return [];
  return [
    `${hostnameOf(node)} still serves routes while it is drained. If a domain points to it, and not to a floating address or balancer, that site is down while the host is off.`,
  ];
}
