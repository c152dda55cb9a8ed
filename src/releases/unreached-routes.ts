/**
 * Finds the routes that a deploy has to keep working, and that the proxies do not reach although
 * their port is open. A node checks a port from its own side, so it cannot see that. Pure.
 */

import type { Service } from '../model/objects.ts';
import { type DeployRecord, failuresMax } from '../model/releases/deploy-record.ts';
import { findPoint } from '../model/releases/deploys.ts';
import { type Route, routeAddress } from '../model/routes/route.ts';
import { routesOf } from '../model/routes/routing.ts';
import type { StartVerdict } from '../model/services/start-verdict.ts';
import type { ClusterView } from '../model/view.ts';
import { getReturnMs, mayAccept } from './start-verdict.ts';

/** How long the proxies get to drop the tasks that an update has replaced. */
const handoverMs = 2_000;

/** Lists the service's routes that worked before the deploy, and have a task to lead to. */
export function listUnchangedRoutes(view: ClusterView, service: Service, deploy: DeployRecord): readonly Route[] {
  const { spec, deployed } = service;
  const point = findPoint(service, deploy.number);
  if (point === undefined) return [];
  const hasWorked = (port: number): boolean =>
    point.isChanged
      ? deployed?.Number === deploy.number && deployed.WorkedPorts?.includes(port) === true
      : deploy.closedBefore?.includes(spec.Name) === false;
  return routesOf(spec).filter(({ port }) => port !== undefined && hasWorked(port) && mayAccept(view, service, port));
}

/**
 * Whether the proxies may still count old tasks for a route that worked before the deploy. Under
 * start-first, those serve until the moment at which the update completes.
 */
export function isHandingOver(view: ClusterView, service: Service, deploy: DeployRecord, now: number): boolean {
  const { completedAt } = service.updateStatus ?? {};
  return (
    completedAt !== undefined && now < completedAt + handoverMs && listUnchangedRoutes(view, service, deploy).length > 0
  );
}

/**
 * Names the services with a route that worked before the deploy, and is now among the `addresses`
 * at which a proxy reaches no task.
 */
export function listUnreached(
  view: ClusterView,
  services: readonly Service[],
  deploy: DeployRecord,
  addresses: ReadonlySet<string>,
): readonly string[] {
  return services
    .filter((one) => listUnchangedRoutes(view, one, deploy).some((route) => addresses.has(routeAddress(route))))
    .map(({ spec }) => spec.Name);
}

/** Notes the services that were not reached when the deploy began, and so do not fail it. */
export function noteUnreachedBefore(deploy: DeployRecord, names: readonly string[]): DeployRecord {
  const { closedBefore, ...rest } = deploy;
  if (closedBefore === undefined || names.length === 0) return deploy;
  const all = [...new Set([...closedBefore, ...names])];
  return all.length > failuresMax ? rest : { ...rest, closedBefore: all };
}

/** Notes the services that are not reached now. */
export function noteUnreached(deploy: DeployRecord, names: readonly string[], now: number): DeployRecord {
  const { unreached, ...rest } = deploy;
  if (names.length === 0) return rest;
  return { ...rest, unreached: { since: unreached?.since ?? now, services: names.slice(0, failuresMax) } };
}

/**
 * Returns the verdict on a service that `noteUnreached` has named. It gets as long as a route whose
 * port has closed.
 */
export function findReachVerdict(
  { spec }: Service,
  { unreached }: DeployRecord,
  now: number,
): StartVerdict | undefined {
  if (unreached?.services.includes(spec.Name) !== true) return undefined;
  const At = unreached.since + getReturnMs(spec.Labels);
  const Message = 'a proxy reaches no task of its route: see "tscluster route ls", and run "tscluster doctor"';
  return { Reason: 'route-port', Message, HasFailed: now >= At, At };
}
