/**
 * A host that has served does not redirect to a host of its stack that lacks a certificate, where
 * visitors would get an error. It serves the target's routes meanwhile. Pure.
 */
import { defined } from '../../lib/defined.ts';
import type { Service } from '../objects.ts';
import { revisionsOf } from '../releases/revisions.ts';
import { stackLabel } from '../services/labels.ts';
import type { ClusterView } from '../view.ts';
import { certificateId, certificateSources } from './certificate.ts';
import { devRoutePort } from './dev-port.ts';
import { type Route, routesMax } from './route.ts';
import { clusterRoutes, routesOf, type ServiceRoute, servedCertificate } from './routing.ts';

type Hosts = ReadonlyMap<string, readonly ServiceRoute[]>;

/** Lists the routes that the proxies get: `clusterRoutes`, with the copies of waiting redirects. */
export function listServedRoutes(view: ClusterView): readonly ServiceRoute[] {
  const all = clusterRoutes(view);
  const waiting = findWaitingRedirects(view, all);
  return all.flatMap((one) => {
    const copies = one.route.path === '' ? (waiting.get(one.route.host) ?? []) : [];
    return copies.some(({ route }) => route.path === '') ? copies : [one, ...copies];
  });
}

/** Returns, by the host of each redirect that waits, the copies of its target's routes. */
export function findWaitingRedirects(view: ClusterView, all = clusterRoutes(view)): Hosts {
  const hosts = Map.groupBy(all, ({ route }) => route.host);
  const waiting = new Map<string, readonly ServiceRoute[]>();
  let room = routesMax - all.length;
  for (const redirect of all) {
    const targets = listAwaitedRoutes(view, redirect, hosts);
    if (targets.length === 0 || !hasServed(view, redirect) || wouldExposePassword(view, redirect, targets)) continue;
    const copies = copyRoutes(targets, redirect.route, hosts);
    // All or none, because `/` must not get the requests of a protected path.
    if (copies.length - 1 > room || devRoutePort(view) !== undefined) continue;
    room -= copies.length - 1;
    waiting.set(redirect.route.host, copies);
  }
  return waiting;
}

/**
 * Lists the routes of the host to which a whole host redirects, if the same stack serves that host
 * and it has no certificate.
 */
function listAwaitedRoutes(view: ClusterView, { service, route }: ServiceRoute, hosts: Hosts): readonly ServiceRoute[] {
  const { path, redirect } = route;
  if (path !== '' || redirect === undefined || redirect.includes('/')) return [];
  const [exact, wildcard = []] = [hosts.get(redirect), hosts.get(redirect.replace(/^[^.]+/, '*'))];
  const targets = exact ?? wildcard;
  const [first] = targets;
  if (first === undefined || first.route.tls === 'off') return [];
  if ([first, ...wildcard].some((one) => servedCertificate(view, one.route) !== undefined)) return [];
  const siblings = listSiblings(view, service);
  return targets.some((one) => one.route.port !== undefined && siblings.includes(one.service)) ? targets : [];
}

/** Lists the services of the service's stack. A service without a stack stands alone. */
function listSiblings(view: ClusterView, service: Service): readonly Service[] {
  const stack = service.spec.Labels[stackLabel];
  return stack === undefined ? [service] : [...view.servicesOfStack(stack)];
}

/**
 * Whether visitors can reach the host, and it had another use before it got this redirect. The
 * history forgets old revisions and removed services, so an older certificate shows that too.
 */
function hasServed(view: ClusterView, { service, route }: ServiceRoute): boolean {
  const { host, tls, redirect } = route;
  if (tls !== 'off' && servedCertificate(view, route) === undefined) return false;
  const isSame = (one: Route): boolean => one.host === host && one.path === '' && one.redirect === redirect;
  const first = revisionsOf(view, service.id).find(({ spec }) => routesOf(spec).some(isSame));
  const since = first?.since ?? service.revisedAt ?? service.meta.createdAt;
  const records = certificateSources.flatMap((source) => view.get('certificate', certificateId(source, host)) ?? []);
  if (records.some(({ meta }) => meta.createdAt < since)) return true;
  return listEarlierRoutes(view, service, host).some((one) => one.path === '' && !isSame(one));
}

function listEarlierRoutes(view: ClusterView, service: Service, host: string): readonly Route[] {
  const revisions = listSiblings(view, service).flatMap(({ id }) => revisionsOf(view, id));
  return revisions.flatMap(({ spec }) => routesOf(spec).filter((route) => route.host === host));
}

/** Whether a host without TLS would begin to ask for a password. */
function wouldExposePassword(
  view: ClusterView,
  { service, route }: ServiceRoute,
  targets: readonly ServiceRoute[],
): boolean {
  if (route.tls !== 'off' || targets.every((one) => one.route.auth === undefined)) return false;
  return listEarlierRoutes(view, service, route.host).every(({ auth }) => auth === undefined);
}

/** Moves routes to the redirect's host, except for the paths that its other routes serve. */
function copyRoutes(targets: readonly ServiceRoute[], redirect: Route, hosts: Hosts): readonly ServiceRoute[] {
  const { host, tls, certificate } = redirect;
  const taken = (hosts.get(host) ?? []).flatMap(({ route }) => route.path || []);
  return targets
    .filter(({ route }) => !taken.some((path) => `${route.path}/`.startsWith(`${path}/`)))
    .map(({ service, route }) => {
      const staysOnHost = route.redirect?.startsWith(`${route.host}/`) === true && !host.startsWith('*');
      const target = staysOnHost ? route.redirect?.replace(route.host, host) : route.redirect;
      return { service, route: defined({ ...route, host, tls, certificate, redirect: target }) };
    });
}
