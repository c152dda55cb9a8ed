/** Warnings about what routes serve, to whom and where. None of them changes anything. Pure. */
import type { Node, Service } from '../../../model/objects.ts';
import { describeBypassingPort } from '../../../model/routes/bypass.ts';
import { routeAddress } from '../../../model/routes/route.ts';
import {
  clusterRoutes,
  isProxyNode,
  listNearbyRoutes,
  routesOf,
  type ServiceRoute,
} from '../../../model/routes/routing.ts';
import { ownLabels, stackLabel } from '../../../model/services/labels.ts';
import type { PortConfig, ServiceSpec } from '../../../model/spec.ts';
import { scopeOf } from '../../../model/values/ip.ts';
import type { ClusterView } from '../../../model/view.ts';
import { hostnameOf } from '../../../tasks/name.ts';
import { warnOfOpenPaths } from './open-paths.ts';

export interface Exposure {
  readonly kind: 'leader' | 'open-port' | 'shared-host';
  readonly text: string;
  /** The services whose part of the plan shows the warning. */
  readonly serviceIds: readonly string[];
}

const stackOf = ({ spec }: Service) => spec.Labels[stackLabel];

/**
 * Finds the paths and ports that a whole plan leaves unprotected, and the hosts of other stacks
 * that it takes a part of. Only the end counts, because single steps of a deploy may do either for
 * a moment.
 */
export function findExposures(before: ClusterView, after: ClusterView): readonly Exposure[] {
  const ofPorts = [...after.list('service')].flatMap((one) => warnOfNewPorts(before.get('service', one.id), one));
  return [...warnOfNewRoutes(clusterRoutes(before), clusterRoutes(after)), ...ofPorts];
}

function warnOfNewRoutes(before: readonly ServiceRoute[], after: readonly ServiceRoute[]): readonly Exposure[] {
  const known = new Set(before.map(({ route }) => routeAddress(route)));
  const hosts = Map.groupBy(after, ({ route }) => route.host);
  const ofPaths = warnOfOpenPaths(before, after).map((one): Exposure => ({ ...one, kind: 'leader' }));
  const ofHosts = [...hosts.values()].flatMap((ofHost) =>
    ofHost.flatMap((one) => (known.has(routeAddress(one.route)) ? [] : warnOfSharedHost(one, ofHost))),
  );
  return [...ofPaths, ...ofHosts];
}

/** A spec asks for its open port, so only the change that brings it says so. */
function warnOfNewPorts(old: Service | undefined, service: Service): readonly Exposure[] {
  if (old === service) return [];
  const told = old === undefined ? [] : warnOfOpenPorts(old).map(({ text }) => text);
  return warnOfOpenPorts(service).filter(({ text }) => !told.includes(text));
}

/**
 * Returns the warnings of `findExposures` for one service, if its routes or ports change outside a
 * deploy.
 */
export function warnOfExposures(before: ClusterView, after: ClusterView, serviceId: string): readonly string[] {
  const [old, fresh] = [before, after].map((view) => {
    const spec = view.get('service', serviceId)?.spec;
    const routes = spec?.Labels[ownLabels.routes.name];
    return routes && JSON.stringify([routes, listReachablePorts(spec).map(({ TargetPort }) => TargetPort)]);
  });
  const service = after.get('service', serviceId);
  if (old === fresh || service === undefined) return [];
  const routes = routesOf(service.spec);
  const exposures = [
    ...warnOfNewRoutes(listNearbyRoutes(before, routes), listNearbyRoutes(after, routes)),
    ...warnOfNewPorts(before.get('service', serviceId), service),
  ];
  return exposures.flatMap(({ serviceIds, text }) => (serviceIds.includes(serviceId) ? text : []));
}

/**
 * Warns of unusual blanks in the headers of routes, which come with pasted text. A browser drops a
 * policy's rule that contains such a blank.
 */
export function warnOfOddBlanks(spec: ServiceSpec): readonly string[] {
  return routesOf(spec).flatMap((route) =>
    Object.entries(route.headers ?? {})
      .filter(([, value]) => /[^\S \t]|\p{Cf}/u.test(value))
      .map(
        ([name]) =>
          `the header ${name} of route ${routeAddress(route)} has a no-break space or an invisible character, so browsers may ignore it: type it again with plain spaces`,
      ),
  );
}

/** Warns once for each container port that a route protects and that the service also publishes. */
function warnOfOpenPorts({ id, spec }: Service): readonly Exposure[] {
  const ports = new Map(listReachablePorts(spec).map((port) => [port.TargetPort, port]));
  return [...ports.values()].flatMap((port): readonly Exposure[] => {
    const text = describeBypassingPort(spec, port);
    return text === undefined ? [] : [{ kind: 'open-port', text, serviceIds: [id] }];
  });
}

/** Lists the published TCP ports that other machines can reach. */
function listReachablePorts(spec: ServiceSpec | undefined): readonly PortConfig[] {
  return (spec?.EndpointSpec?.Ports ?? []).filter(
    ({ Protocol, HostIP = '' }) =>
      (Protocol || 'tcp') === 'tcp' && (['', '0.0.0.0', '::'].includes(HostIP) || scopeOf(HostIP) !== undefined),
  );
}

function warnOfSharedHost({ service, route }: ServiceRoute, ofHost: readonly ServiceRoute[]): readonly Exposure[] {
  const other = ofHost.find((one) => stackOf(one.service) !== stackOf(service))?.service;
  if (other === undefined) return [];
  const owner = stackOf(other) === undefined ? `service ${other.spec.Name}` : `stack ${stackOf(other)}`;
  const text = `route ${routeAddress(route)} of ${service.spec.Name} takes a part of a host that ${owner} serves: give it another host, unless both should share this one`;
  return [{ kind: 'shared-host', text, serviceIds: [service.id] }];
}

/**
 * Warns that a drained node still serves routes. A drain moves tasks, but neither the proxy nor its
 * visitors.
 */
export function warnOfDrainedProxy(view: ClusterView, node: Node): readonly string[] {
  const isServing = node.status.state !== 'down' && isProxyNode(view, node) && clusterRoutes(view).length > 0;
  if (node.spec.Availability !== 'drain' || !isServing) return [];
  return [
    `${hostnameOf(node)} still serves routes while it is drained. If a domain points to it, and not to a floating address or balancer, that site is down while the host is off.`,
  ];
}
