/** How far one service has come with a deploy, whatever the other services do. Pure. */

import { effectiveUpdateConfig, replicasOf } from '../model/defaults.ts';
import { sameCode } from '../model/equal.ts';
import type { Revision, Service, Task } from '../model/objects.ts';
import type { DeployRecord } from '../model/releases/deploy-record.ts';
import { findPoint } from '../model/releases/deploys.ts';
import { currentRevision, revisionId } from '../model/releases/revisions.ts';
import { isPaused, isRollback, isUpdated, isUpdating } from '../model/releases/update.ts';
import { hasSchedule } from '../model/services/job.ts';
import { ownLabels } from '../model/services/labels.ts';
import type { StartVerdict } from '../model/services/start-verdict.ts';
import { isStopped } from '../model/services/stopped.ts';
import type { ClusterView } from '../model/view.ts';
import { describeTaskError } from '../tasks/name.ts';
import { completionOf, givenUpTasks, serviceOutcome } from '../tasks/outcome.ts';
import { isHealthy } from '../tasks/serving.ts';
import { isGlobal, slotsOf } from '../tasks/slot.ts';
import { endedByItself, isLost, isWanted, waitOf } from '../tasks/task.ts';
import { isUpToDate } from '../tasks/up-to-date.ts';
import { measureRunMs } from '../tasks/work-duration.ts';
import { awaitsFirstTask, listOutdatedTasks, listTasks } from './change.ts';
import { isOff } from './dependencies.ts';
import { isCancelled, isMigration } from './migration.ts';
import { findNextWait } from './next.ts';
import { findReleaseWait, hasMissedDeadline } from './order.ts';
import { sameRelease } from './rotation.ts';
import { findStartVerdict } from './start-verdict.ts';
import { findTrial, getTrial, hasAnyServed, hasServed, hasWorked } from './trial.ts';

export interface Progress {
  /**
   * `idle`: the deploy needs no proof from it, as from an unchanged service or a scheduled job.
   * `open`: it may still work or fail. `blocked`: it waits for another service, which has failed.
   */
  readonly state: 'served' | 'idle' | 'open' | 'blocked' | 'failed';
  /** Why it has failed, or is blocked. */
  readonly message?: string;
  /** Only some of its replicas have served. */
  readonly isInPart?: boolean;
  /** It is open, and nothing but its own tasks keeps it so: no update, and no waiting write. */
  readonly isStarting?: true;
}

export const missedDeadline = fail('no progress within the progress deadline');

function fail(message: string): Progress {
  return { state: 'failed', message };
}

/** Finds the revision that the service had in a deploy. */
export function findDeployedRevision(
  view: ClusterView,
  service: Service,
  deploy: number,
): Omit<Revision, 'meta'> | undefined {
  const { revision } = findPoint(service, deploy) ?? {};
  if (revision === (service.revision ?? 1)) return currentRevision(service);
  return revision === undefined ? undefined : view.get('revision', revisionId(service.id, revision));
}

/** Judges a service of the present deploy. `isOneTime`: it is a migration or a one-time job. */
export function findServiceProgress(
  view: ClusterView,
  service: Service,
  deploy: DeployRecord,
  { now, isOneTime }: { readonly now: number; readonly isOneTime: boolean },
): Progress {
  const point = findPoint(service, deploy.number);
  if (service.next?.records.step !== undefined && point?.isChanged) return findWaitingWriteProgress(view, service, now);
  if (point?.isWaiting) return fail('its waiting update was dropped');
  if (isOneTime) return findRunProgress(view, service, deploy, now);
  const isJudged = point?.isChanged === true || isSetOff(view, service, deploy);
  return isJudged
    ? findChangeProgress(view, service, deploy.number, now)
    : findUnchangedProgress(view, service, deploy);
}

/** Whether the service's first tasks wait for a dependency. */
export function waitsForDependency(view: ClusterView, service: Service): boolean {
  const waits = listTasks(view, service).some(({ waitsFor }) => waitsFor?.code === 'dependency');
  return waits && awaitsFirstTask(view, service);
}

/**
 * Whether the deploy has let an unchanged service start for the first time, as when `web` has
 * waited for a broken `db`, and the deploy mends only `db`. The tasks of `web` show their wait for
 * a moment longer, so this also looks at the dependencies themselves.
 */
function isSetOff(view: ClusterView, service: Service, { waitingBefore }: DeployRecord): boolean {
  if (waitingBefore?.includes(service.spec.Name) !== true || isStopped(service)) return false;
  if (!waitsForDependency(view, service)) return true;
  return ownLabels.dependsOn.read(service.spec.Labels).every(({ name }) => {
    const other = view.serviceByName(name);
    return other !== undefined && (listTasks(view, other).some(isHealthy) || completionOf(view, other) === 'succeeded');
  });
}

function findWaitingWriteProgress(view: ClusterView, service: Service, now: number): Progress {
  const wait = findNextWait(view, service, now);
  if (wait?.hasFailed !== true) return { state: 'open' };
  const isRefused = service.next?.failure !== undefined && service.next.failure.dependency === undefined;
  return { state: isRefused ? 'failed' : 'blocked', message: wait.text };
}

/**
 * Returns the progress of a service that the deploy has not written. If an earlier
 * `stack deploy -d` has begun an update that still runs, this deploy waits for it, since its file
 * asks for that code too. It does not wait for one whose tasks crash or find no node.
 */
function findUnchangedProgress(view: ClusterView, service: Service, { asked, at }: DeployRecord): Progress {
  const { updateStatus: status } = service;
  if (asked === undefined || status === undefined || isStopped(service)) return { state: 'idle' };
  const { startedAt = 0, pausedAt = 0, cause } = status;
  if (isPaused(service) && startedAt < at && pausedAt > at) return fail(status.message);
  const hasReturned = cause !== undefined && isRollback(service) && startedAt > at;
  if (hasReturned && (service.deployed?.After.Revision ?? 0) + 1 === service.revision) return fail(cause);
  if (!isUpdating(service) || startedAt > at) return { state: 'idle' };
  const isInTrouble = (task: Task): boolean =>
    (endedByItself(task) || waitOf(task)?.code === 'node') && isUpToDate(task, service, view);
  return { state: listTasks(view, service).some(isInTrouble) ? 'idle' : 'open' };
}

/**
 * Whether the service still has the code of the deploy, perhaps restarted or after a rotation.
 * After a rollback, the secrets count too: if the deploy brought password C and the service is back
 * on B, the deploy is undone, even if B once came by a rotation.
 */
function hasItsCode(view: ClusterView, service: Service, deploy: number): boolean {
  const given = findDeployedRevision(view, service, deploy);
  if (given === undefined) return false;
  const [then, present] = [given.spec.TaskTemplate, service.spec.TaskTemplate];
  return (service.rollbackRevision ?? 0) > given.number
    ? given.outcome !== 'rolled back' && sameCode(then, present)
    : sameRelease(service, then, present);
}

function findRunProgress(view: ClusterView, job: Service, { number, asked, at }: DeployRecord, now: number): Progress {
  const isChanged = findPoint(job, number)?.isChanged === true;
  // Without `--prune`, a job stays after it has left the file, and its failed run must not fail
  // each later deploy. So a run from before the deploy counts only for a migration.
  const isEarlier = !isChanged && asked !== undefined && (job.jobStatus?.lastExecution ?? at) < at;
  if (hasSchedule(job.spec.Labels) || (isEarlier && !isMigration(view, job))) return { state: 'idle' };
  if (!hasItsCode(view, job, number)) return findReplacedProgress(view, job, number, now);
  const completion = completionOf(view, job);
  if (completion === 'succeeded') return { state: isChanged ? 'served' : 'idle' };
  if (isCancelled(view, job)) return isChanged ? fail('it was cancelled') : { state: 'idle' };
  if (completion === 'failed' || isPaused(job)) return describeEnd(view, job);
  if (isOff(job) && !isStopped(job)) return { state: 'idle' };
  return findBlockedProgress(view, job, now) ?? findProgressByDeadline(view, job, now);
}

function findChangeProgress(view: ClusterView, service: Service, deploy: number, now: number): Progress {
  const { spec } = service;
  if (!hasItsCode(view, service, deploy)) return findReplacedProgress(view, service, deploy, now);
  if (hasSchedule(spec.Labels)) return { state: 'idle' };
  if (isPaused(service)) return describeEnd(view, service);
  const tasks = listTasks(view, service).filter((task) => isUpToDate(task, service, view));
  const isOnTrial = findTrial(getTrial(service), spec, tasks, now) !== undefined;
  if (isOff(service) && isOnTrial && tasks.length > 0) return fail('it was turned off before it had worked');
  const hasProof = hasWorked(view, service, now) || tasks.some((task) => hasServed(task, spec, now));
  if (isOff(service)) return { state: hasProof ? 'served' : 'idle' };
  if (serviceOutcome(view, service) === 'failed') return describeEnd(view, service);
  const wait = findBlockedProgress(view, service, now);
  if (wait !== undefined) return wait;
  if (isUpdating(service) || listOutdatedTasks(view, service).length > 0) return { state: 'open' };
  const hasAny = hasProof || (isUpdated(service) && !isOnTrial);
  if (hasAny && !lacksReplica(view, service, tasks, now)) return { state: 'served' };
  return { ...findProgressByDeadline(view, service, now), isInPart: hasAny };
}

/** Says why a service has paused its update, or gets no further task. */
function describeEnd(view: ClusterView, service: Service): Progress {
  if (isPaused(service)) return fail(service.updateStatus?.message ?? '');
  const [task] = givenUpTasks(view, service);
  const error = task && describeTaskError(task, view.get('node', task.nodeId));
  return fail(`a task has failed, and its restart policy allows no further attempt${error ? `: ${error}` : ''}`);
}

/**
 * Whether a replica is wanted in whose slot none of `tasks` has run for the monitor period. A
 * command that waits needs every replica too.
 */
function lacksReplica(view: ClusterView, service: Service, tasks: readonly Task[], now: number): boolean {
  const { monitorMs } = effectiveUpdateConfig(service.spec.UpdateConfig);
  const isProof = (task: Task): boolean =>
    hasServed(task, service.spec, now) || task.renews !== undefined || measureRunMs(task, now) >= monitorMs;
  const isAwaited = (task: Task): boolean => isWanted(task) && !isLost(task, view.get('node', task.nodeId));
  const slots = slotsOf(tasks, (id) => view.get('node', id));
  const unproven = slots.filter((slot) => !slot.tasks.some(isProof));
  // A global service has a replica only for each node that is up, and takes tasks.
  if (isGlobal(service)) return unproven.some((slot) => slot.tasks.some(isAwaited));
  return slots.length - unproven.length < replicasOf(service.spec);
}

function findProgressByDeadline(view: ClusterView, service: Service, now: number): Progress {
  return hasMissedDeadline(view, service, now) ? missedDeadline : { state: 'open', isStarting: true };
}

/** Judges a service that has lost the code of the deploy since: by hand, or by its own rollback. */
function findReplacedProgress(view: ClusterView, service: Service, deploy: number, now: number): Progress {
  const given = findDeployedRevision(view, service, deploy);
  if (given?.outcome === 'rolled back') return fail(service.updateStatus?.cause ?? 'its update was rolled back');
  if (given?.outcome === 'paused') return fail('its update has paused');
  const isProven =
    given !== undefined &&
    given.outcome !== 'overtaken' &&
    (hasSchedule(given.spec.Labels) || hasAnyServed(listTasks(view, service), given.spec, now));
  return isProven ? { state: 'served' } : fail('another change has replaced this one');
}

/** Says what keeps the service's tasks from starting or from serving, if anything does. */
function findBlockedProgress(view: ClusterView, service: Service, now: number): Progress | undefined {
  const verdict = findStartVerdict(view, service, now);
  if (verdict !== undefined) return followVerdict(verdict);
  const wait = findReleaseWait(view, service, now);
  return wait && (wait.hasFailed ? { state: 'blocked', message: wait.text } : { state: 'open' });
}

export function followVerdict({ HasFailed, Message }: StartVerdict): Progress {
  return HasFailed ? fail(Message) : { state: 'open' };
}
