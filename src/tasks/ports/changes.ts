/**
 * Judges a write that leads a route or a published port to another port of the containers, by where
 * the running tasks listen. A task whose node cannot tell counts for nothing. Pure.
 */

import { sameSpec } from '../../model/equal.ts';
import type { PortFinding } from '../../model/messages/ports.ts';
import type { Service, Task } from '../../model/objects.ts';
import { isUpdated, withLeavingRestart } from '../../model/releases/update.ts';
import { routeAddress } from '../../model/routes/route.ts';
import { routesOf } from '../../model/routes/routing.ts';
import {
  changedPortsMax,
  findChangedPort,
  listChangedTargets,
  listNumberedPorts,
} from '../../model/services/changed-targets.ts';
import { getWaitingSpec } from '../../model/services/next-spec.ts';
import type { ChangedTarget } from '../../model/services/service.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import { hostIpOf } from '../../model/values/ports.ts';
import type { ClusterView } from '../../model/view.ts';
import { isHealthyOn } from '../serving.ts';
import { isSameExceptPlacement, meetsSpec } from '../up-to-date.ts';
import { findOwnTarget, listOwnRoutes } from './own-ports.ts';

export interface PortWrite {
  readonly view: ClusterView;
  /** The service before the write. */
  readonly service: Service;
  readonly spec: ServiceSpec;
  /** Returns what the task's node has found for a port. Unknown: it cannot tell, or is silent. */
  readonly examine: (task: Task, port: number) => PortFinding | 'unknown';
}

interface PortChange {
  /** Such as `route a.test`. */
  readonly subject: string;
  /** Absent: a route changes. */
  readonly published?: number;
  readonly from: number;
  readonly to: number;
}

/** Returns the refusal of a change that holds at once, if tasks listen only on the old port. */
export function findPortChangeRefusal(write: PortWrite): string | undefined {
  const { view, service, examine } = write;
  if (!mayChangePorts(write)) return undefined;
  const spec = withLeavingRestart(service, write.spec);
  // On another node, the same program listens on the same port.
  const tasks = sampleTasks(
    write,
    (task) =>
      isSameExceptPlacement(task.spec, spec.TaskTemplate) &&
      meetsSpec(task, { ...spec, TaskTemplate: task.spec }, view),
  );
  const [first] = tasks;
  if (first === undefined) return undefined;
  const changes = [...listRouteChanges(first, write), ...listTargetChanges(first, write)];
  const distinct = [...Map.groupBy(changes, ({ from, to }) => `${from} ${to}`).values()].flatMap(([one]) => one ?? []);
  // No change is left out after a refusal, since the first look has to note all questions.
  const [wrong] = distinct.slice(0, changedPortsMax).filter(({ from, to }) => {
    const found = tasks.map((task) => ({ old: examine(task, from), next: examine(task, to) }));
    return found.some(({ old, next }) => accepts(old) && refuses(next)) && !found.some(({ next }) => accepts(next));
  });
  if (wrong === undefined) return undefined;
  const { subject, from, to } = wrong;
  return `${subject} would stop working: the tasks of ${spec.Name} accept connections on port ${from} and not on ${to}, and this change leaves their program as it is. Keep port ${from}, or change the program's port with it: by its image, command or variables, or by "tscluster service update --force" if it reads its port at the start`;
}

/**
 * Lists the service's `changedTargets` after the write. A port that a failed release has closed
 * still counts as one that was open, or a second broken release would count as working.
 */
export function listTargetsToAwait(write: PortWrite): readonly ChangedTarget[] {
  const { service, spec, examine } = write;
  const awaited = listChangedTargets(service).map(({ published }) => published);
  const opened = (mayChangePorts(write) ? sampleTasks(write, () => true) : []).flatMap((task) =>
    listTargetChanges(task, write)
      .slice(0, changedPortsMax)
      .flatMap(({ published, from }) => (accepts(examine(task, from)) ? [published] : [])),
  );
  const numbers = new Set([...awaited, ...opened]);
  const ofSpec = listNumberedPorts(spec).flatMap(({ PublishedPort: published = 0, TargetPort: target }) =>
    numbers.has(published) ? { published, target } : [],
  );
  // A change by hand is made beside the spec that waits.
  const waiting = getWaitingSpec(service);
  const ofWaiting = (service.changedTargets ?? []).filter((one) => waiting && findChangedPort(waiting, one));
  const distinct = new Map([...ofSpec, ...ofWaiting].map((one) => [`${one.published} ${one.target}`, one]));
  return [...distinct.values()].slice(0, changedPortsMax);
}

/** Spares most writes the look at their tasks. Those of an earlier release have their own ports. */
function mayChangePorts({ service, spec }: PortWrite): boolean {
  const [before, after] = [service.spec, spec].map((one) => [
    routesOf(one).map((route) => [routeAddress(route), route.port]),
    listNumberedPorts(one),
  ]);
  const hasEarlierTasks = service.updateStatus !== undefined && !isUpdated(service);
  return after?.some(({ length }) => length > 0) === true && (hasEarlierTasks || !sameSpec(before, after));
}

/** Picks the oldest and the newest healthy task that counts. Replicas listen alike. */
function sampleTasks({ view, service }: PortWrite, counts: (task: Task) => boolean): readonly Task[] {
  const running = [...view.tasksOfService(service.id)]
    .filter((task) => isHealthyOn(task, view.get('node', task.nodeId)) && counts(task))
    .sort((one, other) => one.meta.createdAt - other.meta.createdAt);
  return running.filter((_, at) => at === 0 || at === running.length - 1);
}

function accepts(finding: PortFinding | 'unknown'): boolean {
  return finding !== 'unknown' && finding.elsewhere === undefined;
}

function refuses(finding: PortFinding | 'unknown'): boolean {
  return finding !== 'unknown' && finding.elsewhere !== undefined;
}

function listRouteChanges(task: Task, { view, service, spec }: PortWrite): readonly PortChange[] {
  const own = new Map(listOwnRoutes(task, service, view).map((route) => [routeAddress(route), route.port]));
  return routesOf(spec).flatMap((route) => {
    const [from, to] = [own.get(routeAddress(route)), route.port];
    return from === undefined || to === undefined || from === to
      ? []
      : { subject: `route ${routeAddress(route)}`, from, to };
  });
}

function listTargetChanges(task: Task, { view, service, spec }: PortWrite): readonly PortChange[] {
  const present = Map.groupBy(listNumberedPorts(service.spec), ({ PublishedPort }) => PublishedPort);
  return listNumberedPorts(spec).flatMap(({ PublishedPort: published = 0, TargetPort: to, HostIP }) => {
    const alike = present.get(published) ?? [];
    const old = alike.find((one) => hostIpOf(one.HostIP) === hostIpOf(HostIP)) ?? alike[0];
    const from = old === undefined ? to : findOwnTarget(task, old, service, view);
    return from === to ? [] : { subject: `published port ${published}`, published, from, to };
  });
}
