/**
 * A deploy moves a route from `web` to `api`, and `api` then rolls back by itself. `web` has given
 * the route up, so `api` keeps it, or the domain would have no service. Pure.
 */

import type { Service } from '../model/objects.ts';
import { keepAddresses, listAddresses } from '../model/releases/addresses.ts';
import { findDeploy, findHistory } from '../model/releases/deploys.ts';
import { keepAccessRules } from '../model/releases/rollback.ts';
import { routeAddress, tlsOf } from '../model/routes/route.ts';
import { proxyPortOf, routesOf } from '../model/routes/routing.ts';
import { stackLabel } from '../model/services/labels.ts';
import type { ServiceSpec } from '../model/spec.ts';
import type { ClusterView } from '../model/view.ts';
import { findDeployedRevision } from './deploy-progress.ts';

/** Returns `earlier` with the routes that the service has taken over in the present deploy. */
export function keepTakenRoutes(view: ClusterView, service: Service, earlier: ServiceSpec): ServiceSpec {
  const stack = [...view.servicesOfStack(service.spec.Labels[stackLabel] ?? '')];
  const history = findHistory(stack);
  const { follows } = findDeploy(history, history?.present) ?? {};
  // The earlier code may need the ports of the proxy itself.
  if (follows === undefined || proxyPortOf(earlier) !== undefined) return earlier;
  const others = stack.filter(({ id }) => id !== service.id);
  const givers = others.flatMap((one) =>
    mayReturn(one) ? [] : (findDeployedRevision(view, one, follows)?.spec ?? []),
  );
  const given = new Set(givers.flatMap(listAddresses));
  const served = new Set([earlier, ...others.map(({ spec }) => spec)].flatMap(listAddresses));
  const taken = routesOf(service.spec)
    .filter((route) => routesOf(earlier).every((own) => own.host !== route.host || tlsOf(own) === tlsOf(route)))
    .map(routeAddress)
    .filter((address) => given.has(address) && !served.has(address));
  // The deploy may have dropped a password that only its new code can do without.
  return keepAddresses(earlier, keepAccessRules(service.spec, [...givers, service.spec]), taken);
}

/** Whether the service may still roll back by itself, which would give it its routes again. */
function mayReturn({ spec, updateStatus }: Service): boolean {
  return spec.UpdateConfig?.FailureAction === 'rollback' && (updateStatus?.state ?? 'updating') === 'updating';
}
