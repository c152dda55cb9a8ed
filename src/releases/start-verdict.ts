/**
 * Decides whether the start of a service has failed in a way that no update reports. Commands that
 * wait and the history of deploys both use this one answer, so they agree. Pure.
 */

import { effectiveUpdateConfig } from '../model/defaults.ts';
import type { Service, Task } from '../model/objects.ts';
import { findDeploy, findHistory, getWriteTime } from '../model/releases/deploys.ts';
import { isUpdating } from '../model/releases/update.ts';
import { listRoutedPorts } from '../model/routes/routing.ts';
import { hasSchedule } from '../model/services/job.ts';
import { ownLabels, stackLabel } from '../model/services/labels.ts';
import type { StartVerdict } from '../model/services/start-verdict.ts';
import { isStopped } from '../model/services/stopped.ts';
import type { Labels, ServiceSpec } from '../model/spec.ts';
import type { FailedStarts } from '../model/task.ts';
import { TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { describeClosedPort, findClosedCause, locateListener } from '../tasks/closed-port.ts';
import { describeFailedStarts, getCrashes, getFailedStarts } from '../tasks/failed-starts.ts';
import { isHealthyOn } from '../tasks/serving.ts';
import { slotsOf } from '../tasks/slot.ts';
import { isLive, isOnNode } from '../tasks/task.ts';
import { isUpToDate } from '../tasks/up-to-date.ts';
import { listInterruptedUses } from '../volumes/interrupted-starts.ts';
import { getChangeTime, hasWorked, listTasks, runsOnce } from './change.ts';
import { revisedAt } from './migration.ts';
import { findChangedTargetsVerdict } from './target-verdict.ts';
import { hasWorked as hasEverServed } from './trial.ts';

/** How long tasks must keep failing. An image may be on its way, pushed beside the deploy. */
const failingMs = 30_000;
/** How long a new program may keep crashing. Some crash until their database is up. */
const crashingMs = 120_000;
/** How long a program gets to open a route's port. Most programs listen sooner. */
const listenMs = 10_000;
/** How long a program gets that listens on another port. Some open a port for metrics first. */
export const otherPortMs = 60_000;
/** How long a route that has worked may stay closed. */
const returnMs = 60_000;

/** Returns the verdict on the service's present spec. Undefined: nothing speaks against it. */
export function findStartVerdict(view: ClusterView, service: Service, now: number): StartVerdict | undefined {
  // An update has its own verdict, and is first left to end.
  if (isStopped(service) || isUpdating(service)) return undefined;
  const verdict = findFirstStartVerdict(view, service) ?? findFailedStartsVerdict(view, service);
  // A deployed service may crash only until another of its stack is up, so its crashes are left to
  // `failCrashing` in `deploy-outcome.ts`.
  const crashes = service.deployed === undefined ? findCrashVerdict(view, service, now) : undefined;
  return verdict ?? (crashes?.HasFailed ? crashes : findPortsVerdict(view, service, now));
}

/**
 * Returns the verdict on the routed and the published ports. A failed route comes first. A route
 * that may still open comes last, since not every command waits for it.
 */
function findPortsVerdict(view: ClusterView, service: Service, now: number): StartVerdict | undefined {
  const routed = findRoutedPortsVerdict(view, service, now);
  if (routed?.HasFailed || service.changedTargets === undefined) return routed;
  return (
    findChangedTargetsVerdict(view, service, now, { listenMs, otherPortMs: getOtherPortMs(service.spec) }) ?? routed
  );
}

/**
 * Judges a service that has never been updated and never served, and whose program keeps ending.
 * `readyAt`: since when all that it may need works. It gets at least one attempt after that,
 * however long its back-off has grown. A service with its own deadline gets all of that time.
 */
export function findCrashVerdict(
  view: ClusterView,
  service: Service,
  now: number,
  readyAt = 0,
): StartVerdict | undefined {
  const { spec, updateStatus } = service;
  if (updateStatus !== undefined || hasOwnDeadline(spec) || runsOnce(view, service)) return undefined;
  const tasks = listTasks(view, service).filter((task) => isUpToDate(task, service, view));
  const crashes = tasks.flatMap((task) => getCrashes(task) ?? []).filter(({ firstAt, lastAt }) => lastAt > firstAt);
  if (crashes.length === 0 || hasEverServed(view, service, now)) return undefined;
  const firstAt = crashes.reduce((first, one) => Math.min(first, one.firstAt), now);
  const lastAt = crashes.reduce((last, one) => Math.max(last, one.lastAt), 0);
  const since = Math.max(firstAt, readyAt, getChangeTime(service));
  const isTrying = tasks.some((task) => task.desired === TaskState.running && isLive(task));
  const HasFailed = now >= since + crashingMs && lastAt > since && !isTrying;
  const Message = `its tasks have kept crashing for ${crashingMs / 60_000} minutes`;
  return { Reason: 'crash', Message, HasFailed, At: HasFailed ? lastAt : since + crashingMs };
}

/**
 * Returns when an update gives up a task that has yet to open a routed port, and listens elsewhere.
 * Undefined: only the progress deadline does. The time begins anew with each report of where it
 * listens.
 */
export function findListenDeadline(task: Task, { spec }: Service): number | undefined {
  if (task.status.listeners === undefined || task.runningSince === undefined || hasOwnDeadline(spec)) return undefined;
  const { monitorMs } = effectiveUpdateConfig(spec.UpdateConfig);
  return Math.max(task.runningSince + monitorMs, task.meta.updatedAt) + otherPortMs;
}

/**
 * Judges the routes of a service that a deploy has left alone, and that worked before it. They may
 * be closed for a while after `since`, as when the service connects to its new database.
 */
export function findUnchangedRoutesVerdict(
  view: ClusterView,
  service: Service,
  now: number,
  since: number,
): StartVerdict | undefined {
  const running = listHealthyTasks(view, service);
  const port = listRoutedPorts(service.spec).find((one) => running.length > 0 && isRefused(one, running));
  if (port === undefined) return undefined;
  const At = since + getReturnMs(service.spec.Labels);
  const Message = findClosedCause(port, running) ?? describeClosedPort(port);
  return { Reason: 'route-port', Message, HasFailed: now >= At, At };
}

/** Whether the service has a route to a port that none of its tasks has open. */
export function hasClosedRoute(view: ClusterView, service: Service): boolean {
  return listRoutedPorts(service.spec).some((port) => !isOpen(port, listHealthyTasks(view, service)));
}

/** Whether the service has a healthy task that is not known to refuse the port. */
export function mayAccept(view: ClusterView, service: Service, port: number): boolean {
  return !isRefused(port, listHealthyTasks(view, service));
}

function listHealthyTasks(view: ClusterView, service: Service): readonly Task[] {
  return listTasks(view, service).filter((task) => isHealthyOn(task, view.get('node', task.nodeId)));
}

/**
 * Fails a database that has started on the files of an interrupted first start, even if it is
 * healthy. Until a task of the present spec has started, the folder may yet turn out to be empty.
 */
function findFirstStartVerdict(view: ClusterView, service: Service): StartVerdict | undefined {
  const last = listInterruptedUses(view, service).findLast(({ task }) => isUpToDate(task, service, view));
  if (last === undefined) return undefined;
  const Message = 'the database may be incomplete, because its first start was interrupted';
  return { Reason: 'first-start', Message, HasFailed: true, At: last.start.begunAt };
}

/**
 * Fails a service that has never been updated and never run, if every slot that has had a node
 * keeps failing for a lasting reason. A service with its own deadline gets all of that time.
 */
function findFailedStartsVerdict(view: ClusterView, service: Service): StartVerdict | undefined {
  const { spec, updateStatus, workedVersion, specVersion } = service;
  if (updateStatus !== undefined || workedVersion === specVersion) return undefined;
  if (hasOwnDeadline(spec) || hasSchedule(spec.Labels)) return undefined;
  const tasks = [...view.tasksOfService(service.id)];
  if (!tasks.some((task) => getFailedStarts(task) !== undefined) || hasWorked(view, service)) return undefined;
  const tried = slotsOf(tasks, (id) => view.get('node', id))
    .flatMap((slot) => slot.tasks.slice(-1))
    .filter((task) => isUpToDate(task, service, view))
    .filter((task) => task.failedStarts !== undefined || task.status.state >= TaskState.assigned);
  const hopeless = tried.flatMap((task) => findHopelessStarts(task) ?? []);
  const [latest] = hopeless.toSorted((one, other) => other.lastAt - one.lastAt);
  // A write since the last failure may have mended its cause, as by a login.
  if (latest === undefined || hopeless.length < tried.length || latest.lastAt < getWriteTime(service)) return undefined;
  const Message = describeFailedStarts(latest, spec.TaskTemplate.ContainerSpec.Image);
  return { Reason: latest.reason, Message, HasFailed: true, At: latest.lastAt };
}

/** Returns the failed starts of the task's slot, unless waiting or another node may still help. */
function findHopelessStarts(task: Task): FailedStarts | undefined {
  const starts = getFailedStarts(task);
  if (starts === undefined || !starts.hasTriedAllNodes || starts.lastAt - starts.firstAt < failingMs) return undefined;
  // The task's node has the image by now, or is pulling it.
  return starts.reason === 'image' && isOnNode(task) ? undefined : starts;
}

/** Returns the first failure among the ports of the service's routes, or else the first doubt. */
function findRoutedPortsVerdict(view: ClusterView, service: Service, now: number): StartVerdict | undefined {
  const ports = listRoutedPorts(service.spec);
  if (ports.length === 0) return undefined;
  const running = listHealthyTasks(view, service);
  if (running.length === 0) return undefined;
  const verdicts = ports.flatMap((port) => findPortVerdict(view, port, running, service, now) ?? []);
  return verdicts.find(({ HasFailed }) => HasFailed) ?? verdicts[0];
}

/**
 * Fails a port that all tasks refuse while the program listens elsewhere. A program that listens
 * nowhere gets time to show where it will, and fails only a route that worked before its deploy.
 */
function findPortVerdict(
  view: ClusterView,
  port: number,
  running: readonly Task[],
  service: Service,
  now: number,
): StartVerdict | undefined {
  if (isOpen(port, running)) return undefined;
  const isLost = isRefused(port, running) && hasWorkedBeforeDeploy(view, port, service);
  const At = findPortDeadline(port, running, service, { now, isLost });
  const cause = findClosedCause(port, running) ?? (isLost ? describeClosedPort(port) : undefined);
  if (now < At) return { Reason: 'route-port', Message: cause ?? `port ${port} is not open yet`, HasFailed: false, At };
  return cause === undefined ? undefined : { Reason: 'route-port', Message: cause, HasFailed: true, At };
}

function isOpen(port: number, running: readonly Task[]): boolean {
  return running.some(({ status }) => status.routed?.open.includes(port));
}

function isRefused(port: number, running: readonly Task[]): boolean {
  return running.every(({ status }) => status.routed?.closed.includes(port));
}

/** Whether a route to the port worked before the stack's present deploy, which has yet to work. */
function hasWorkedBeforeDeploy(view: ClusterView, port: number, { spec, deployed }: Service): boolean {
  if (deployed?.WorkedPorts?.includes(port) !== true) return false;
  const history = findHistory([...view.servicesOfStack(spec.Labels[stackLabel] ?? '')]);
  return history?.present === deployed.Number && findDeploy(history, deployed.Number)?.outcome?.state !== 'worked';
}

/** Returns how long a route that has worked may stay closed after a change of this service. */
export function getReturnMs(labels: Labels): number {
  return Math.min(returnMs, ownLabels.progressDeadline.read(labels));
}

/** Returns until when these tasks may keep the port closed. `isLost`: its route has worked. */
function findPortDeadline(
  port: number,
  running: readonly Task[],
  service: Service,
  { now, isLost }: { readonly now: number; readonly isLost: boolean },
): number {
  const { spec } = service;
  const { monitorMs } = effectiveUpdateConfig(spec.UpdateConfig);
  // The oldest task counts, or the restarts of one replica would put the verdict off for ever.
  const runningSince = running.reduce((first, task) => Math.min(first, task.runningSince ?? now), now);
  // A new task reports its ports when it starts, unless its node cannot check them. For an older
  // task, the node's next check may still find the port of a changed route closed.
  if (!isRefused(port, running)) return revisedAt(service) + (runningSince < revisedAt(service) ? listenMs : monitorMs);
  const nowhereMs = isLost ? getReturnMs(spec.Labels) : listenMs;
  const place = locateListener(port, running) ?? 'nowhere';
  const patienceMs = { 'other-port': getOtherPortMs(spec), 'other-address': listenMs, nowhere: nowhereMs }[place];
  return Math.max(revisedAt(service), runningSince) + monitorMs + patienceMs;
}

function getOtherPortMs(spec: ServiceSpec): number {
  return hasOwnDeadline(spec) ? ownLabels.progressDeadline.read(spec.Labels) : otherPortMs;
}

function hasOwnDeadline({ Labels }: ServiceSpec): boolean {
  return Object.hasOwn(Labels, ownLabels.progressDeadline.name);
}
