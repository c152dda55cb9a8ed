/**
 * The order of starts, such as `db` before `web`. New code waits outside the service's spec
 * (`next.ts`), so the spec is always safe to run. These waits only smooth a start, a restart or a
 * rollback, and all have a limit. Pure.
 */

import { defined } from '../lib/defined.ts';
import { effectiveUpdateConfig } from '../model/defaults.ts';
import type { Service } from '../model/objects.ts';
import { isPaused, isRollback, isUpdating } from '../model/releases/update.ts';
import { hasSchedule } from '../model/services/job.ts';
import { ownLabels } from '../model/services/labels.ts';
import { isStopped } from '../model/services/stopped.ts';
import type { ClusterView } from '../model/view.ts';
import { givenUpTasks } from '../tasks/outcome.ts';
import { skipStopWait } from '../tasks/stopping.ts';
import { endedByItself, isRunningOn } from '../tasks/task.ts';
import { isUpToDate } from '../tasks/up-to-date.ts';
import {
  awaitsFirstTask,
  findDeadline,
  getChangeTime,
  hasWorked,
  listOutdatedTasks,
  listTasks,
  meetsCondition,
  runsOnce,
} from './change.ts';
import {
  type Dependency,
  describeDependency,
  hasDependencies,
  isOff,
  listAwaited,
  listDependencies,
} from './dependencies.ts';
import { hasRun, isCancelled, type StartWait } from './migration.ts';

/** How long old code waits for a dependency, beyond the start period of that one's health check. */
const patienceMs = 120_000;
/** How long the leader expects the next write of a deploy, whose client may have gone. */
export const deployStepMs = 5_000;

export interface ReleaseWait extends StartWait {
  readonly dependency: string;
}

/** How far a dependency's latest change has come, if it has not succeeded. */
export type Change = Underway | { readonly state: 'failed'; readonly why: string };

interface Underway {
  readonly state: 'underway';
  /** When the change fails unless it makes progress, in ms since the epoch. */
  readonly until?: number;
  /** The change goes on only when somebody starts the service. */
  readonly needsStart?: true;
}

export const underway: Underway = { state: 'underway' };

export function failed(why: string): Change {
  return { state: 'failed', why };
}

/** Says why the service's update, run or start has to wait for a dependency that keeps running. */
export function findReleaseWait(view: ClusterView, service: Service, now: number): ReleaseWait | undefined {
  if (isStopped(service) || !hasDependencies(service.spec.Labels) || isCancelled(view, service)) return undefined;
  // An automatic rollback mends an outage, so nothing delays it.
  if (isRollback(service) && service.previousSpec === undefined) return undefined;
  if (isPaused(service) || hasSchedule(service.spec.Labels)) return undefined;
  const isFirst = awaitsFirstTask(view, service);
  if (!isFirst && listOutdatedTasks(view, service).length === 0) return undefined;
  // A job may have only one attempt, so it waits for a dependency that is down, as a start does.
  const isStart = runsOnce(view, service) || (isFirst && getChangeTime(service) === service.startedAt);
  return listAwaited(view, service).flatMap((one) => findBoundedWait(view, service, one, { now, isStart }) ?? [])[0];
}

function findBoundedWait(
  view: ClusterView,
  service: Service,
  dependency: Dependency,
  { now, isStart }: { readonly now: number; readonly isStart: boolean },
): ReleaseWait | undefined {
  const { service: other, isOptional } = dependency;
  if (isStopped(other) || meetsCondition(view, dependency, isStart)) return undefined;
  const wait = { text: describeDependency(dependency), hasFailed: false, dependency: other.spec.Name };
  if (!isStart || isOptional) {
    const change = assessChange(view, dependency, now);
    if (change?.state !== 'underway') return undefined;
    // A service that has never run has no outage to end, so it waits for the whole change.
    if (isOptional && !listTasks(view, service).some(hasRun)) return { ...wait, ...defined({ until: change.until }) };
  }
  const startPeriod = other.spec.TaskTemplate.ContainerSpec.Healthcheck?.StartPeriod ?? 0;
  const until = findDeadline(now, getChangeTime(service), patienceMs + startPeriod / 1e6);
  return until === undefined ? undefined : { ...wait, until };
}

/** Judges the latest change of a dependency that keeps running. Undefined: it has succeeded. */
export function assessChange(view: ClusterView, { service, isOptional }: Dependency, now: number): Change | undefined {
  if (isStopped(service) || (isOptional && givenUpTasks(view, service).length > 0)) return undefined;
  if (isPaused(service)) return failed('its update has paused');
  if (isUpdating(service) || listOutdatedTasks(view, service).length > 0) return underway;
  return hasWorked(view, service) ? undefined : assessDeadline(view, service, now);
}

/**
 * Says whether a job, or a service without a running update such as a new one, is still within its
 * progress deadline. The caller knows that it has not succeeded.
 */
export function assessDeadline(view: ClusterView, service: Service, now: number): Change {
  const until = findProgressDeadline(view, service);
  return until !== undefined && until <= now
    ? failed('has missed its deadline')
    : { ...underway, ...defined({ until }) };
}

/** Whether a job, or a service without a running update, has used up its progress deadline. */
export function hasMissedDeadline(view: ClusterView, service: Service, now: number): boolean {
  return assessDeadline(view, service, now).state === 'failed';
}

/**
 * Returns when the service fails unless it makes progress. As for a command that waits, the time
 * counts from the last progress of its dependencies, and a running attempt of a job has no limit.
 */
function findProgressDeadline(view: ClusterView, service: Service): number | undefined {
  const tasks = listTasks(view, service).filter((task) => isUpToDate(task, service, view));
  // A migration that waits for its database has no task yet, but its deadline runs.
  if (isOff(service) || (tasks.length === 0 && !runsOnce(view, service))) return undefined;
  if (runsOnce(view, service) && tasks.some((task) => isRunningOn(task, view.get('node', task.nodeId))))
    return undefined;
  const awaited = listDependencies(view, service).flatMap((one) => listTasks(view, one.service));
  // A service that had no replicas gets its first task later than its spec, and each replica that
  // begins to run is progress.
  const times = [
    ...awaited.map(({ meta }) => meta.updatedAt),
    ...(tasks.some(endedByItself) ? [] : tasks.map(({ meta, runningSince }) => runningSince ?? meta.createdAt)),
  ];
  const since = times.reduce((last, at) => Math.max(last, at), getChangeTime(service));
  const { monitorMs } = effectiveUpdateConfig(service.spec.UpdateConfig);
  return tasks.reduce(skipStopWait, since) + ownLabels.progressDeadline.read(service.spec.Labels) + monitorMs;
}
