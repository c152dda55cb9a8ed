/** A published port leads to a service without the password or address list of its route. Pure. */

import type { PortConfig, ServiceSpec } from '../spec.ts';
import { listProtections, type Route, routeAddress } from './route.ts';
import { routesOf } from './routing.ts';

/** Lists the routes with `auth` or `allow` that lead to the same container port as `port`. */
export function listBypassedRoutes(spec: ServiceSpec, { Protocol, TargetPort }: PortConfig): readonly Route[] {
  if ((Protocol || 'tcp') !== 'tcp') return [];
  return routesOf(spec).filter((route) => route.port === TargetPort && listProtections(route).length > 0);
}

/** Words the warning about an open port, if that port leads past the protection of a route. */
export function describeBypassingPort(spec: ServiceSpec, port: PortConfig): string | undefined {
  const { TargetPort: target, PublishedPort: published, PublishMode } = port;
  const [route] = listBypassedRoutes(spec, port);
  if (route === undefined) return undefined;
  const keys = `"${listProtections(route).join('" and "')}"`;
  const removal = PublishMode === 'host' ? `target=${target},mode=host` : target;
  return `${spec.Name} publishes its port ${target}${published ? ` as ${published}` : ''}, which leads past the ${keys} of route ${routeAddress(route)}. The route does not need it: remove it from "ports" (--publish-rm ${removal}), or publish it only on 127.0.0.1`;
}
