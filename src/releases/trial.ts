/**
 * The record that a revision's tasks were tried, and that none served through the monitor period.
 * A rollback skips such revisions. An update opens the record, and a task that serves ends it.
 * Pure.
 */

import { defined } from '../lib/defined.ts';
import { effectiveUpdateConfig } from '../model/defaults.ts';
import { sameTaskSpec } from '../model/equal.ts';
import { networksOf } from '../model/networks/network.ts';
import type { Revision, Service, Task } from '../model/objects.ts';
import { currentRevision, revisionsOf, withPresentNetworks } from '../model/releases/revisions.ts';
import { findSourceRevision } from '../model/releases/rollback.ts';
import type { RevisionTrial, Skip } from '../model/services/service.ts';
import { isStopped } from '../model/services/stopped.ts';
import type { ServiceSpec } from '../model/spec.ts';
import { TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { isDataMount } from '../model/volumes/data.ts';
import { listMountedVolumes } from '../model/volumes/kept.ts';
import { workedSince } from '../tasks/ports/awaited-ports.ts';
import { isOneShot } from '../tasks/progress.ts';
import { isServing } from '../tasks/serving.ts';
import { slotsOf } from '../tasks/slot.ts';
import { isWanted, mayHaveStarted } from '../tasks/task.ts';
import { measureRunMs } from '../tasks/work-duration.ts';

/** Returns the trial of the service's present spec. That of a replaced spec is ignored. */
export function getTrial({ trial, specVersion }: Service): RevisionTrial | undefined {
  return trial?.specVersion === specVersion ? trial : undefined;
}

/**
 * Returns the trial for an update that begins. It opens none for the spec of a `service start`,
 * which opens its own if it needs one.
 */
export function openTrial(service: Service): RevisionTrial | undefined {
  const { specVersion, startVersion } = service;
  return getTrial(service) ?? (specVersion === startVersion ? undefined : { specVersion });
}

/**
 * Whether a start has tried a spec that had not served before. If that spec fails, there is no
 * update that would pause and show it.
 */
export function isStartOnTrial(service: Service): boolean {
  return service.startVersion === service.specVersion && getTrial(service) !== undefined;
}

/**
 * Returns the trial of `spec`, with what these tasks show added to it. Undefined: one of them has
 * served, or there was no trial.
 */
export function findTrial(
  trial: RevisionTrial | undefined,
  spec: ServiceSpec,
  tasks: Iterable<Task>,
  now: number,
): RevisionTrial | undefined {
  if (trial === undefined) return undefined;
  const own = [...tasks].filter(matchSpec(spec));
  if (own.some((task) => hasServed(task, spec, now))) return undefined;
  const isNews =
    trial.mayHaveWritten !== true && own.some((task) => mayHaveStarted(task) && canWrite({ TaskTemplate: task.spec }));
  return isNews ? { ...trial, mayHaveWritten: true } : trial;
}

/**
 * Returns a test of whether a task has this spec. The test compares once for each spec version,
 * because a service may have thousands of tasks.
 */
function matchSpec({ TaskTemplate }: ServiceSpec): (task: Task) => boolean {
  const known = new Map<number, boolean>();
  return ({ specVersion, spec }) => {
    return known.getOrInsertComputed(specVersion, () => sameTaskSpec(spec, TaskTemplate));
  };
}

/**
 * Whether the task has served for the monitor period of `spec`, or has completed its one-time
 * command.
 */
export function hasServed(task: Task, spec: ServiceSpec, now: number): boolean {
  if (task.status.state === TaskState.complete && isOneShot(spec)) return true;
  const { expectedPorts, servingSince, runningSince = now, stopAskedAt = now } = task;
  const since = workedSince(task);
  // A task that serves now counts even without `servingSince`, which a stored task may lack.
  if (since === undefined || (expectedPorts !== undefined && servingSince === undefined && !isServing(task)))
    return false;
  const servedMs =
    Math.min(runningSince + measureRunMs(task, now), stopAskedAt) - Math.max(since, servingSince ?? since);
  return servedMs >= effectiveUpdateConfig(spec.UpdateConfig).monitorMs;
}

/** Whether a task of the service's present spec has ever served. */
export function hasWorked(view: ClusterView, { id, spec, specVersion, workedVersion }: Service, now: number): boolean {
  return workedVersion === specVersion || hasAnyServed(view.tasksOfService(id), spec, now);
}

/** Whether one of these tasks has this spec, and has served. */
export function hasAnyServed(tasks: Iterable<Task>, spec: ServiceSpec, now: number): boolean {
  const isOfSpec = matchSpec(spec);
  for (const task of tasks) if (isOfSpec(task) && hasServed(task, spec, now)) return true;
  return false;
}

/** Whether the spec mounts data, or its service keeps a volume. */
export function canWrite({ TaskTemplate }: Pick<ServiceSpec, 'TaskTemplate'>, service?: Service): boolean {
  if (service !== undefined && listMountedVolumes(service).length > 0) return true;
  return TaskTemplate.ContainerSpec.Mounts?.some(isDataMount) === true;
}

type Tried = Omit<Revision, 'meta'>;

/** Returns the present spec as a revision, with what a later rollback has to know of it. */
export function getTriedRevision(view: ClusterView, service: Service, now: number): Tried {
  const { id, spec, previousSpec } = service;
  const trial = findTrial(getTrial(service), spec, view.tasksOfService(id), now);
  const follows = trial && findSourceRevision(revisionsOf(view, id), spec, previousSpec);
  return { ...currentRevision(service), ...defined({ trial, follows }) };
}

/** Lists all revisions, the present one last. Each has a `trial` if a rollback would skip it. */
export function listTriedRevisions(view: ClusterView, service: Service, now: number): readonly Tried[] {
  const earlier = revisionsOf(view, service.id).map(({ trial, ...revision }) => ({
    ...revision,
    ...defined({ trial: findTrial(trial, revision.spec, view.tasksOfService(service.id), now) }),
  }));
  return [...earlier, getTriedRevision(view, service, now)];
}

/** Finds the revisions that a rollback to revision `number` skips, and the one that it reaches. */
export function findSkip(
  view: ClusterView,
  service: Service,
  number: number | undefined,
  now: number,
): Skip | undefined {
  const revisions = new Map<number, Tried>(revisionsOf(view, service.id).map((one) => [one.number, one]));
  // The way back may begin at the present revision, because a deploy that only tries the same spec
  // again makes no new one.
  if (number === (service.revision ?? 1) && mayHaveFailed(service))
    revisions.set(number, getTriedRevision(view, service, now));
  const failed: Tried[] = [];
  let writer: Tried | undefined;
  let target = revisions.get(number ?? 0);
  for (; target !== undefined; target = revisions.get(getFollowed(target))) {
    const trial = findTrial(target.trial, target.spec, view.tasksOfService(service.id), now);
    if (trial === undefined) break;
    // A revision from before a recovery may have written data: the recovered store may have
    // forgotten that its tasks started.
    const isInDoubt = canWrite(target.spec, service) && target.since < (view.cluster()?.recoveredAt ?? 0);
    if (trial.mayHaveWritten === true || isInDoubt) writer ??= target;
    failed.push(target);
  }
  if (target === undefined) return undefined;
  // Stop at the newest revision that may have written data. Old code must not meet data that newer
  // code has changed, unless it runs in each slot already.
  const reached = writer === undefined || runsInEachSlot(view, service, target.spec) ? target : writer;
  const over = failed.map((one) => one.number).filter((one) => one > reached.number);
  return over.length > 0 && hasItsObjects(view, reached) ? { over, to: reached.number } : undefined;
}

/** Whether the present spec has paused, or is tried again by a start or a deploy. */
function mayHaveFailed(service: Service): boolean {
  const { updateStatus } = service;
  const isRetried = updateStatus === undefined && !isStopped(service) && getTrial(service) !== undefined;
  return updateStatus?.state === 'paused' || isRetried || isStartOnTrial(service);
}

/** Returns the number of the next revision on the way back, which is always an earlier one. */
export function getFollowed({ number, follows = number }: Pick<Revision, 'number' | 'follows'>): number {
  // Go back by at least one, because a stored revision may follow itself.
  return Math.min(follows, number - 1);
}

function runsInEachSlot(view: ClusterView, { id }: Service, spec: ServiceSpec): boolean {
  const isOfSpec = matchSpec(spec);
  const runs = (task: Task) => isOfSpec(task) && (task.status.state === TaskState.running || task.isStandIn === true);
  const slots = slotsOf([...view.tasksOfService(id)].filter(isWanted), (nodeId) => view.get('node', nodeId));
  return slots.length > 0 && slots.every(({ tasks }) => tasks.some(runs));
}

function hasItsObjects(view: ClusterView, { serviceId, spec }: Tried): boolean {
  const { TaskTemplate } = withPresentNetworks(view, serviceId, spec);
  const { Secrets = [], Configs = [] } = TaskTemplate.ContainerSpec;
  return [
    ...networksOf(TaskTemplate).map((id) => view.get('network', id)),
    ...Secrets.map(({ SecretID }) => view.get('secret', SecretID)),
    ...Configs.map(({ ConfigID }) => view.get('config', ConfigID)),
  ].every(Boolean);
}
