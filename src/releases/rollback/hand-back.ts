/**
 * Deploy 2 adds `api`, and moves a route or a port to it from `web`. A rollback to deploy 1 does
 * not remove `api`. But `api` hands that address back, because an address can have only one
 * service. Pure.
 */

import type { Service } from '../../model/objects.ts';
import { listAddresses, listContested, omitAddresses } from '../../model/releases/addresses.ts';
import { findPoint } from '../../model/releases/deploys.ts';
import { routeAddress } from '../../model/routes/route.ts';
import { routesOf } from '../../model/routes/routing.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import { findDeployedRevision } from '../deploy-progress.ts';
import { findReturn, listReturnable, type Stack } from './stack-return.ts';

/** Lists the addresses that the service hands back in the return to a deploy. */
export function listHandedBack(stack: Stack, service: Service, deploy: number): readonly string[] {
  if (findPoint(service, deploy) !== undefined || listAddresses(service.spec).length === 0) return [];
  const returnable = listReturnable(stack);
  if (returnable.every(({ id }) => id !== service.id)) return [];
  const contested = returnable.flatMap((other) => {
    const list = (earlier: ServiceSpec | undefined) => listContested(service.spec, other.spec, earlier);
    // The revision is much cheaper to find than the return, and has all that the return regains.
    if (list(findDeployedRevision(stack.view, other, deploy)?.spec).length === 0) return [];
    return list(findReturn(stack, other, deploy)?.spec);
  });
  return [...new Set(contested)];
}

/**
 * Returns the service's spec without what it can hand back now. A port has to be free before its
 * earlier service returns. A route goes only afterwards, or its requests would meanwhile reach
 * nobody, or a wider route without its `auth` and `allow`.
 */
export function omitDueAddresses(stack: Stack, service: Service, deploy: number): ServiceSpec {
  const listRoutes = (spec: ServiceSpec | undefined) => (spec === undefined ? [] : routesOf(spec).map(routeAddress));
  const awaited = stack.services.flatMap((other) => {
    const present = listRoutes(other.spec);
    return listRoutes(findDeployedRevision(stack.view, other, deploy)?.spec).filter((one) => !present.includes(one));
  });
  const due = listHandedBack(stack, service, deploy).filter((address) => !awaited.includes(address));
  return omitAddresses(service.spec, due);
}
