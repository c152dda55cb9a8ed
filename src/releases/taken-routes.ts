/**
 * A deploy moves a route from `web` to `api`, and `api` then rolls back by itself. `web` has given
 * the route up, so `api` keeps it, or the domain would have no service. If `web` then rolls
 * back too, it has the route again, and `api` gives it up. Pure.
 */

import type { Service } from '../model/objects.ts';
import { keepAddresses, listAddresses, omitAddresses } from '../model/releases/addresses.ts';
import { findDeploy, findHistory } from '../model/releases/deploys.ts';
import { keepAccessRules } from '../model/releases/rollback.ts';
import { isRollback } from '../model/releases/update.ts';
import { routeAddress, tlsOf } from '../model/routes/route.ts';
import { proxyPortOf, routesOf } from '../model/routes/routing.ts';
import { stackLabel } from '../model/services/labels.ts';
import type { ServiceSpec } from '../model/spec.ts';
import type { ClusterView } from '../model/view.ts';
import { findDeployedRevision } from './deploy-progress.ts';

/** Returns `earlier` with the routes that the service has taken over in the present deploy. */
export function keepTakenRoutes(view: ClusterView, service: Service, earlier: ServiceSpec): ServiceSpec {
  const { others, follows } = readStack(view, service);
  // The earlier code may need the ports of the proxy itself.
  if (follows === undefined || proxyPortOf(earlier) !== undefined) return earlier;
  const givers = others.flatMap((one) => findDeployedRevision(view, one, follows)?.spec ?? []);
  const given = new Set(givers.flatMap(listAddresses));
  const served = new Set([earlier, ...others.map(({ spec }) => spec)].flatMap(listAddresses));
  const taken = routesOf(service.spec)
    .filter((route) => routesOf(earlier).every((own) => own.host !== route.host || tlsOf(own) === tlsOf(route)))
    .map(routeAddress)
    .filter((address) => given.has(address) && !served.has(address));
  // The deploy may have dropped a password that only its new code can do without.
  return keepAddresses(earlier, keepAccessRules(service.spec, [...givers, service.spec]), taken);
}

/**
 * Lists the services that have rolled back with a route that `giver` regains with its spec
 * `earlier`. Each comes without those routes, since its earlier code has never served them.
 */
export function listRelievedTakers(view: ClusterView, giver: Service, earlier: ServiceSpec): readonly Service[] {
  const { others, follows } = readStack(view, giver);
  if (follows === undefined) return [];
  const present = listAddresses(giver.spec);
  const regained = routesOf(earlier)
    .map(routeAddress)
    .filter((address) => !present.includes(address));
  return others.filter(isRollback).flatMap((taker) => {
    const own = listAddresses(findDeployedRevision(view, taker, follows)?.spec);
    const taken = listAddresses(taker.spec).filter((address) => regained.includes(address) && !own.includes(address));
    return taken.length === 0 ? [] : { ...taker, spec: omitAddresses(taker.spec, taken) };
  });
}

/** Returns the other services of the stack, and the deploy that the present one has followed. */
function readStack(
  view: ClusterView,
  service: Service,
): { readonly others: readonly Service[]; readonly follows: number | undefined } {
  const stack = [...view.servicesOfStack(service.spec.Labels[stackLabel] ?? '')];
  const history = findHistory(stack);
  const { follows } = findDeploy(history, history?.present) ?? {};
  return { others: stack.filter(({ id }) => id !== service.id), follows };
}
