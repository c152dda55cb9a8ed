/** A published port leads to a service without the password or address list of its route. Pure. */

import type { PortConfig, ServiceSpec } from '../spec.ts';
import { listProtections, type Route } from './route.ts';
import { routesOf } from './routing.ts';

/** Lists the routes with `auth` or `allow` that lead to the same container port as `port`. */
export function listBypassedRoutes(spec: ServiceSpec, { Protocol, TargetPort }: PortConfig): readonly Route[] {
  if ((Protocol || 'tcp') !== 'tcp') return [];
  return routesOf(spec).filter((route) => route.port === TargetPort && listProtections(route).length > 0);
}
