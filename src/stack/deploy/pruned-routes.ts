/**
 * Warns of the outage when a routed service is renamed, which no `update_config` prevents. Pure.
 */
import { listed } from '../../lib/listed.ts';
import { routeAddress } from '../../model/routes/route.ts';
import { routesOf } from '../../model/routes/routing.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import type { Notice } from './notices.ts';
import type { Operation } from './operations.ts';

/**
 * Names each route that passes from a pruned service to a new one, and the way without an outage.
 */
export function warnOfPrunedRoutes(operations: readonly Operation[]): readonly Notice[] {
  const services = operations.filter((one) => one.kind === 'service').filter(({ isInterim }) => !isInterim);
  const pruned = services.flatMap(({ action, existing }) => (action === 'removed' && existing?.Spec) || []);
  const added = services.filter(({ action }) => action === 'new');
  return pruned.flatMap((old) => added.flatMap(({ spec }) => warnOfOutage(old, spec)));
}

function warnOfOutage(old: ServiceSpec, heir: ServiceSpec): readonly Notice[] {
  const served = routesOf(old).map(routeAddress);
  // A redirect needs no task.
  const needed = routesOf(heir).filter(({ port }) => port !== undefined);
  const taken = needed.map(routeAddress).filter((address) => served.includes(address));
  if (taken.length === 0) return [];
  const outage = `${listed(taken)} will be down from the removal of ${old.Name} until ${heir.Name} works, and no rollback brings ${old.Name} back`;
  const text = `${outage}. To avoid that, keep both services in the file for two deploys, and prune afterwards:
    1. Deploy, while ${old.Name} keeps the x-routes.
    2. Once ${heir.Name} listens, move the x-routes to it, and deploy again.`;
  return [{ kind: 'pruned-route', text }];
}
