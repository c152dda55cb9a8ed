/**
 * A deploy prunes before it writes, because the old service may hold the port, volume or room that
 * its heir needs. So it is refused if that would take a site down.
 */

import { listed } from '../../../lib/listed.ts';
import type { PlanRequest } from '../../../model/messages/control.ts';
import type { RefusedService } from '../../../model/messages/plan-findings.ts';
import type { Service } from '../../../model/objects.ts';
import { mustRunAlone } from '../../../model/releases/interruption.ts';
import { type Route, routeAddress } from '../../../model/routes/route.ts';
import { clusterRoutes, routesOf } from '../../../model/routes/routing.ts';
import type { ClusterView } from '../../../model/view.ts';
import { keepsVolumes } from '../../../model/volumes/kept.ts';
import { isServing, isServingOn } from '../../../tasks/serving.ts';
import type { Transaction } from '../../store/port.ts';
import { wouldWaitInDeploy } from '../services/queue.ts';

/**
 * Lists the refusals for the routes that a pruned service serves, and that the plan gives to a
 * service which cannot serve them at once. `after` has all writes of the plan.
 */
export function listRenameRefusals(
  before: ClusterView,
  after: Transaction,
  plan: PlanRequest,
): readonly RefusedService[] {
  const pruned = (plan.removedServices ?? []).flatMap((name) => before.serviceByName(name) ?? []);
  if (pruned.length === 0) return [];
  // A redirect needs no task.
  const needingTasks = clusterRoutes(after).filter(({ route }) => route.port !== undefined);
  return pruned.flatMap((old) => {
    const isServed = ({ port }: Route): boolean => port !== undefined && hasServingTask(before, old, [port]);
    const served = new Set(routesOf(old.spec).filter(isServed).map(routeAddress));
    const taken = needingTasks.filter(({ route }) => served.has(routeAddress(route)));
    return [...Map.groupBy(taken, ({ service }) => service)].flatMap(([heir, routes]) => {
      const present = before.get('service', heir.id);
      if (present && hasServingTask(before, present, []) && !wouldWaitInDeploy(after, present, heir.spec)) return [];
      const addresses = routes.map(({ route }) => routeAddress(route));
      return { name: heir.spec.Name, reason: describeRefusal(old, heir, addresses) };
    });
  });
}

function hasServingTask(view: ClusterView, { id }: Service, ports: readonly number[]): boolean {
  return [...view.tasksOfService(id)].some(
    (task) => isServingOn(task, view.get('node', task.nodeId)) && isServing(task, ports),
  );
}

function describeRefusal(old: Service, heir: Service, addresses: readonly string[]): string {
  const [from, to] = [old.spec.Name, heir.spec.Name];
  const outage = `${listed(addresses)} would be down from the removal of ${from} until ${to} works, and no rollback brings ${from} back`;
  const accept = `run "tscluster service stop ${from}", and deploy again`;
  if (keepsVolumes(old) || (mustRunAlone(old.spec) && mustRunAlone(heir.spec)))
    return `${outage}. The two may not be able to run side by side. To accept the downtime, ${accept}`;
  return [
    `${outage}. Keep both services in the file for two deploys, and prune afterwards:`,
    `    1. Deploy, while ${from} keeps its x-routes and ports.`,
    `    2. Once ${to} listens, move those to it, and deploy again.`,
    `To accept the downtime instead, ${accept}`,
  ].join('\n');
}
