/**
 * A route inherits nothing, so a path below a protected one is open unless it has rules of its own.
 * A change that newly leaves such a path open is refused. Pure.
 */

import { invalid } from '../../../lib/errors.ts';
import type { PlanRequest } from '../../../model/messages/control.ts';
import type { RefusedService } from '../../../model/messages/plan-findings.ts';
import type { Service } from '../../../model/objects.ts';
import { listProtections, listWholeFamilies, type Route, routeAddress } from '../../../model/routes/route.ts';
import { clusterRoutes, listNearbyRoutes, routesOf } from '../../../model/routes/routing.ts';
import { ownLabels, stackLabel } from '../../../model/services/labels.ts';
import type { ClusterView } from '../../../model/view.ts';
import type { ServiceWrite } from '../../../volumes/checks/service-write.ts';

interface OwnedRoute {
  readonly service: Pick<Service, 'id' | 'spec'>;
  readonly route: Route;
}

interface OpenPath extends OwnedRoute {
  readonly above: OwnedRoute;
}

/**
 * Refuses a single write that newly leaves a path of its own service open. The paths of other
 * services refuse nothing, since Docker's `stack deploy` may protect them next. Errors: `invalid`.
 */
export function refuseOpenPaths({ view, id, spec, before }: ServiceWrite): void {
  const { name } = ownLabels.routes;
  if (spec.Labels[name] === before?.spec.Labels[name]) return;
  const present = listNearbyRoutes(view, routesOf(spec));
  const planned = [
    ...present.filter(({ service }) => service.id !== id),
    ...routesOf(spec).map((route) => ({ service: { id, spec }, route })),
  ];
  const own = listNewOpenPaths(present, planned).filter(({ service }) => service.id === id);
  if (own.length > 0) throw invalid(own.map(describeRefusal).join('\n'));
}

/**
 * Lists the refusals of a whole deploy, for the paths that its file can protect. Only the end
 * counts, because single steps may leave a path open below a rule that is about to go.
 */
export function listOpenPathRefusals(
  before: ClusterView,
  after: ClusterView,
  plan: PlanRequest,
): readonly RefusedService[] {
  const { stack, services = [], strays = [] } = plan;
  if (stack === undefined || services.length === 0) return [];
  return listNewOpenPaths(clusterRoutes(before), clusterRoutes(after))
    .filter(({ service: { spec } }) => spec.Labels[stackLabel] === stack && !strays.includes(spec.Name))
    .map((open) => ({ name: open.service.spec.Name, reason: describeRefusal(open) }));
}

/**
 * Names the newly open paths that are not refused: those of a rollback, and those of others below a
 * new rule. `serviceIds` are the services of both routes.
 */
export function warnOfOpenPaths(
  before: readonly OwnedRoute[],
  after: readonly OwnedRoute[],
): readonly { readonly text: string; readonly serviceIds: readonly string[] }[] {
  return listNewOpenPaths(before, after).map(({ service, route, above }) => ({
    text: `route ${routeAddress(route)} of ${service.spec.Name} is open below ${describeRules(above.route)}: give it its own, unless it should be open`,
    serviceIds: [service.id, above.service.id],
  }));
}

function listNewOpenPaths(before: readonly OwnedRoute[], after: readonly OwnedRoute[]): readonly OpenPath[] {
  const open = listOpenPaths(after).filter(({ route }) => listWholeFamilies(route).length < 2);
  if (open.length === 0) return [];
  const earlier = new Map(listOpenPaths(before).map(({ route }) => [routeAddress(route), route]));
  return open.filter(({ route }) => {
    const old = earlier.get(routeAddress(route));
    return old === undefined || listWholeFamilies(old).length < listWholeFamilies(route).length;
  });
}

/**
 * Lists the routes below a protected one that admit everybody, or everybody with IPv4 or with IPv6.
 * A redirect is exempt: it shows no content, and cannot have a password.
 */
function listOpenPaths(all: readonly OwnedRoute[]): readonly OpenPath[] {
  const hosts = Map.groupBy(all, ({ route }) => route.host);
  return all.flatMap((one) => {
    const { redirect, auth, allow } = one.route;
    if (redirect !== undefined || auth !== undefined) return [];
    if (allow !== undefined && listWholeFamilies(one.route).length === 0) return [];
    const above = listShorterRoutes(one.route, hosts).find(({ route }) => listProtections(route).length > 0);
    return above === undefined ? [] : { ...one, above };
  });
}

/**
 * Lists the routes whose paths are prefixes of this route's path, in any case if they are
 * protected. If the route's host has none, the routes of a wildcard host count.
 */
function listShorterRoutes(
  { host, path }: Route,
  hosts: ReadonlyMap<string, readonly OwnedRoute[]>,
): readonly OwnedRoute[] {
  const isShorter = ({ route }: OwnedRoute): boolean =>
    path.startsWith(`${route.path}/`) ||
    (listProtections(route).length > 0 && path.toLowerCase().startsWith(`${route.path.toLowerCase()}/`));
  const [ofHost = [], ofWildcard = []] = [host, host.replace(/^[^.]+/, '*')].map((name) =>
    hosts.get(name)?.filter(isShorter),
  );
  return ofHost.length > 0 ? ofHost : ofWildcard;
}

function describeRules(route: Route): string {
  return `the "${listProtections(route).join('" and "')}" of ${routeAddress(route)}`;
}

function describeRefusal({ route, above }: OpenPath): string {
  return [
    `route ${routeAddress(route)} would be open below ${describeRules(above.route)}, because a route inherits nothing. Give it its own "auth" or "allow". If it should be open, admit both IPv4 and IPv6:`,
    '    allow: [0.0.0.0/0, "::/0"]  # in a flag or a label: allow=0.0.0.0/0,allow=::/0',
  ].join('\n');
}
