/**
 * The addresses at which a service is reached from outside: `shop.test/api` for a route, and
 * `tcp/8080` for a published port. A rollback brings no removed service back, so it leaves that
 * service's addresses with whoever has them now. Pure.
 */

import { formatRoute, routeAddress } from '../routes/route.ts';
import { proxyPortOf, proxyPorts, routesOf } from '../routes/routing.ts';
import { ownLabels } from '../services/labels.ts';
import { removedNamesMax, type Service } from '../services/service.ts';
import type { PortConfig, ServiceSpec } from '../spec.ts';
import { portKey } from '../values/ports.ts';
import type { ClusterView } from '../view.ts';
import type { StackHistory } from './deploy-record.ts';
import { findPoint } from './deploys.ts';
import { revisionId } from './revisions.ts';

/** The most addresses that the record of a removed service lists. */
const servedMax = 50;

export function listAddresses(spec: ServiceSpec | undefined): readonly string[] {
  if (spec === undefined) return [];
  const ports = (spec.EndpointSpec?.Ports ?? []).filter(({ PublishedPort }) => Boolean(PublishedPort));
  return [...routesOf(spec).map(routeAddress), ...ports.map(formatPort)];
}

function formatPort(port: PortConfig): string {
  return portKey(port, port.PublishedPort ?? 0);
}

/**
 * Returns the numbers of the deploys in which the service had each of its addresses. Undefined:
 * there are too many addresses to record.
 */
export function describeServed(
  view: ClusterView,
  service: Service,
  { deploys }: StackHistory,
): Readonly<Record<string, readonly number[]>> | undefined {
  const served = new Map<string, readonly number[]>();
  for (const { number } of deploys) {
    const { revision = 0 } = findPoint(service, number) ?? {};
    const had = revision === (service.revision ?? 1) ? service : view.get('revision', revisionId(service.id, revision));
    for (const address of listAddresses(had?.spec)) served.set(address, [...(served.get(address) ?? []), number]);
  }
  return served.size > servedMax ? undefined : Object.fromEntries(served);
}

/**
 * Whether a service that has been removed since may have answered requests for this address in a
 * deploy. Where the history does not say what a removed service had, it may have had any.
 */
export function wasServedByRemoved({ removed = [] }: StackHistory, deploy: number, address: string): boolean {
  const hasForgotten = removed.length >= removedNamesMax && deploy <= (removed[0]?.last ?? 0);
  return (
    hasForgotten ||
    removed.some(({ first, last, served }) => {
      if (served === undefined) return first <= deploy && deploy <= last;
      return Object.entries(served).some(
        ([own, deploys]) => deploys.includes(deploy) && (covers(own, address) || covers(address, own)),
      );
    })
  );
}

/** Whether the requests for `inner` go to `outer`, unless `inner` has a route of its own. */
export function covers(outer: string, inner: string): boolean {
  if (isPort(inner)) return inner === outer;
  if (isPort(outer)) return proxyPorts.some((port) => outer === `tcp/${port}`);
  return [inner, inner.replace(/^[^./]+/, '*')].some((one) => `${one}/`.startsWith(`${outer}/`));
}

function isPort(address: string): boolean {
  return /^(tcp|udp|sctp)\/\d+$/.test(address);
}

/** Returns `earlier` with those routes and ports of `present` that have these addresses. */
export function keepAddresses(earlier: ServiceSpec, present: ServiceSpec, addresses: readonly string[]): ServiceSpec {
  const remaining = new Set(addresses);
  const routes = routesOf(present).filter((route) => remaining.has(routeAddress(route)));
  const ports = (present.EndpointSpec?.Ports ?? []).filter((port) => remaining.has(formatPort(port)));
  const label = [...routesOf(earlier), ...routes].map(formatRoute).join(' ');
  const Ports = [...(earlier.EndpointSpec?.Ports ?? []), ...ports];
  return {
    ...earlier,
    ...(routes.length > 0 && { Labels: { ...earlier.Labels, [ownLabels.routes.name]: label } }),
    ...(ports.length > 0 && { EndpointSpec: { ...earlier.EndpointSpec, Ports } }),
  };
}

/** Returns the spec without the routes and ports that have these addresses. */
export function omitAddresses(spec: ServiceSpec, addresses: readonly string[]): ServiceSpec {
  const { [ownLabels.routes.name]: _, ...others } = spec.Labels;
  const [routes, ports] = [routesOf(spec), spec.EndpointSpec?.Ports ?? []];
  const remaining = routes.filter((route) => !addresses.includes(routeAddress(route)));
  const Labels = {
    ...others,
    ...(remaining.length > 0 && { [ownLabels.routes.name]: remaining.map(formatRoute).join(' ') }),
  };
  const Ports = ports.filter((port) => !addresses.includes(formatPort(port)));
  return {
    ...spec,
    ...(remaining.length < routes.length && { Labels }),
    ...(Ports.length < ports.length && { EndpointSpec: { ...spec.EndpointSpec, Ports } }),
  };
}

/**
 * Lists the addresses of `holder` that another service needs to go from `present` to `earlier`. Any
 * route needs the ports of the proxy. A port that both publish now is no conflict, since they have
 * it on different hosts.
 */
export function listContested(
  holder: ServiceSpec,
  present: ServiceSpec,
  earlier: ServiceSpec | undefined,
): readonly string[] {
  if (earlier === undefined) return [];
  const [shared, needed] = [listAddresses(present), listAddresses(earlier)];
  const ofProxy = routesOf(earlier).length > 0 ? proxyPorts.map((port) => `tcp/${port}`) : [];
  return listAddresses(holder).filter((address) =>
    isPort(address)
      ? ofProxy.includes(address) || (needed.includes(address) && !shared.includes(address))
      : needed.includes(address) || proxyPortOf(earlier) !== undefined,
  );
}
