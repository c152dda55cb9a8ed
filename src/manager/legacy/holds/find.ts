/**
 * Finds the services whose new code an earlier release holds back (`records.ts`), what that code
 * waits for, and which revision runs meanwhile. Pure.
 */

import { defined } from '../../../lib/defined.ts';
import { sameCode } from '../../../model/equal.ts';
import type { Revision, Service, Task } from '../../../model/objects.ts';
import { findDeploy, listLineage } from '../../../model/releases/deploys.ts';
import { revisionsOf } from '../../../model/releases/revisions.ts';
import { isPaused } from '../../../model/releases/update.ts';
import { hasSchedule } from '../../../model/services/job.ts';
import { stackLabel } from '../../../model/services/labels.ts';
import { isStopped } from '../../../model/services/stopped.ts';
import type { TaskSpec } from '../../../model/spec.ts';
import type { ClusterView } from '../../../model/view.ts';
import { bringsNewCode, getChangeTime, hasBegun, listTasks, runsOnce } from '../../../releases/change.ts';
import {
  type Dependency,
  hasDependencies,
  isOff,
  isRun,
  listAwaited,
  listDependencies,
  listRequiredMigrations,
  putDependenciesFirst,
} from '../../../releases/dependencies.ts';
import { findDeployedRevision } from '../../../releases/deploy-progress.ts';
import { hasRun, isCancelled, isRolledBack, revisedAt } from '../../../releases/migration.ts';
import { listOpenChanges } from '../../../releases/next.ts';
import { sameRelease } from '../../../releases/rotation.ts';
import { getTrial, listTriedRevisions } from '../../../releases/trial.ts';
import { completionOf } from '../../../tasks/outcome.ts';
import { endOf } from '../../../tasks/restarts.ts';
import { isJob } from '../../../tasks/slot.ts';
import { isLive } from '../../../tasks/task.ts';
import { findStackHistory, getHold, type Hold, runsWithout } from './records.ts';

export interface HeldCode {
  readonly service: Service;
  /** The revision that runs meanwhile. Absent: none does, and the service's first tasks wait. */
  readonly runs?: Revision;
  /** The names of the services that the code waits for. */
  readonly awaited: readonly string[];
  /** Why it would have to wait for ever. */
  readonly failure?: Failure;
}

interface Failure {
  readonly dependency: string;
  readonly why: string;
}

interface Search {
  readonly view: ClusterView;
  readonly now: number;
  /** The held code that has been found so far, by the name of its service. */
  readonly found: Map<string, HeldCode>;
}

/** Collects the held code by the names of its services, dependencies first. */
export function collectHeldCode(view: ClusterView, now: number): ReadonlyMap<string, HeldCode> {
  const search: Search = { view, now, found: new Map() };
  const ordered = [...view.list('service')].filter(
    (one) => hasDependencies(one.spec.Labels) && one.next === undefined && !isCancelled(view, one),
  );
  for (const service of putDependenciesFirst(view, ordered)) {
    const held = findHeldCode(search, service);
    if (held !== undefined) search.found.set(service.spec.Name, held);
  }
  return search.found;
}

function findHeldCode(search: Search, service: Service): HeldCode | undefined {
  const { view } = search;
  const stored = getHold(view, service);
  const isOrdered = stored !== undefined || hasImpliedHold(view, service);
  // A migration holds code that has never run also without a hold, as after `rollback --to`.
  const migrations = listLackedMigrations(view, service);
  if (!isOrdered && migrations.size === 0) return undefined;
  const counts = (one: Dependency): boolean =>
    isRun(one) && !one.isOptional
      ? migrations.has(one.service.id) || (isOrdered && search.found.has(one.service.spec.Name))
      : isOrdered && stored?.ignored.includes(one.service.spec.Name) !== true;
  const { awaited, failures } = assessDependencies(search, service, counts);
  const [failure] = [...(isOrdered ? listPastFailures(view, service, stored) : []), ...failures];
  if (awaited.length === 0 && failure === undefined) return undefined;
  return { service, awaited, ...defined({ failure, runs: findRunningRevision(view, service, stored) }) };
}

/** Whether a leader of 0.5.0 holds the code. It stores no hold, and only begins no update. */
function hasImpliedHold(view: ClusterView, service: Service): boolean {
  const isUntried = service.updateStatus === undefined && getTrial(service) === undefined && !isRolledBack(service);
  if (!isUntried || hasSchedule(service.spec.Labels) || (isJob(service) && hasCodeBegun(view, service))) return false;
  return (!isStopped(service) || hasRunSinceChange(view, service)) && bringsNewCode(view, service);
}

/**
 * Whether a task of the service's code has got a node. For a job that is any task of its present
 * run: a rotation gives a job a spec that has not run, but asks for no new run.
 */
function hasCodeBegun(view: ClusterView, service: Service): boolean {
  const { spec, jobStatus } = service;
  const isOfCode = (task: Task): boolean =>
    jobStatus === undefined || hasSchedule(spec.Labels)
      ? sameCode(task.spec, spec.TaskTemplate)
      : task.jobIteration === jobStatus.iteration;
  return listTasks(view, service).some((task) => hasBegun(task) && isOfCode(task));
}

/** Whether old code has run since the service got its spec, which shows that the spec was held. */
function hasRunSinceChange(view: ClusterView, service: Service): boolean {
  return listTasks(view, service).some((task) => hasRun(task) && (isLive(task) || endOf(task) > revisedAt(service)));
}

/** Collects the ids of the unfinished migrations that the service's code needs. */
function listLackedMigrations(view: ClusterView, service: Service): ReadonlySet<string> {
  if (isPaused(service) || hasCodeBegun(view, service)) return new Set();
  // A service without replicas has no task to show that its code is older than the migration.
  const migrated = isIdle(view, service) ? findMigratedCode(view, service) : undefined;
  if (migrated !== undefined && sameRelease(service, migrated, service.spec.TaskTemplate)) return new Set();
  const lacked = listRequiredMigrations(view, service).filter(
    (job) => completionOf(view, job) !== 'succeeded' && !runsWithout(job, service.spec),
  );
  return new Set(lacked.map(({ id }) => id));
}

/** Sorts the dependencies that count, and whose changes have not worked, by today's rules. */
function assessDependencies(
  { view, now, found }: Search,
  service: Service,
  counts: (dependency: Dependency) => boolean,
): { readonly awaited: readonly string[]; readonly failures: readonly Failure[] } {
  const causes = new Map<string, string | undefined>();
  listOpenChanges(view, service, { spec: service.spec, records: {}, at: now }, ({ service: other }, change) => {
    causes.set(other.spec.Name, change.state === 'failed' ? change.why : findStoredCause(view, other));
    return true;
  });
  // `listOpenChanges` assumes that a dependency may run its spec. For one whose own code is held,
  // `found` decides instead.
  const all = [...listDependencies(view, service).filter(isRun), ...listAwaited(view, service)].filter(counts);
  const open = all.flatMap(({ service: other, isOptional }) => {
    const dependency = other.spec.Name;
    const held = found.get(dependency);
    const isInterrupted = isStopped(other) && !isStopped(service) && getHold(view, other)?.runs !== undefined;
    if (held === undefined && !isInterrupted && !causes.has(dependency)) return [];
    const why = isInterrupted ? 'is stopped' : held ? held.failure && 'was not updated' : causes.get(dependency);
    return why !== undefined && isOptional ? [] : { dependency, why };
  });
  return {
    awaited: [...new Set(open.map(({ dependency }) => dependency))],
    failures: open.flatMap(({ dependency, why }) => (why === undefined ? [] : { dependency, why })),
  };
}

/** Says that the stack's deploy has failed because of this service, which may be trying again. */
function findStoredCause(view: ClusterView, { spec }: Service): string | undefined {
  const history = findStackHistory(view, spec);
  const { outcome } = findDeploy(history, history?.present) ?? {};
  return outcome?.state === 'failed' && outcome.services.includes(spec.Name) ? 'has failed' : undefined;
}

/** Lists the failures that no longer show in the dependencies' own state. */
function listPastFailures(view: ClusterView, service: Service, hold: Hold | undefined): readonly Failure[] {
  const changedAt = getChangeTime(service);
  const required = [...listAwaited(view, service), ...listDependencies(view, service).filter(isRun)]
    .filter(({ isOptional }) => !isOptional)
    .map((one) => one.service);
  const isRolledBackInDeploy = ({ spec, deployed, revision }: Service): boolean =>
    spec.Labels[stackLabel] === service.spec.Labels[stackLabel] &&
    changedAt === service.deployed?.At &&
    deployed?.Number === service.deployed.Number &&
    revision !== deployed.After.Revision;
  // 0.5.0 notes no rollback, not even in a hold that a later leader has stored.
  const isUndone = (other: Service): boolean =>
    hold?.undone.includes(other.spec.Name) === true ||
    (isRolledBack(other) && (revisedAt(other) > changedAt || isRolledBackInDeploy(other)));
  // 0.6.0 goes on noting them for a stopped service whose update would have begun long ago.
  const hasWaitedStopped = isStopped(service) && hold !== undefined && hold.runs === undefined;
  const undone = required.filter(
    (other) => isUndone(other) && !(hasWaitedStopped && hasMovedOn(view, other, changedAt)),
  );
  const isStillOff = (name: string): boolean => {
    const other = view.serviceByName(name);
    return other === undefined || isOff(other);
  };
  return [
    ...undone.map(({ spec }) => ({ dependency: spec.Name, why: 'was rolled back' })),
    ...(hold?.turnedOff ?? []).filter(isStillOff).map((dependency) => ({ dependency, why: 'has failed' })),
  ];
}

/**
 * Whether the spec that the dependency had at the time `at` has served, and was then replaced by an
 * ordinary change. If so, its later rollbacks concern no code that waited for it at that time.
 */
function hasMovedOn(view: ClusterView, dependency: Service, at: number): boolean {
  if (runsOnce(view, dependency)) return false;
  const revisions = listTriedRevisions(view, dependency, dependency.meta.updatedAt);
  // The history may no longer reach back to that time.
  const awaited = revisions.findLast(({ since }) => since <= at);
  const next = revisions.find(({ since }) => since > at);
  const hasServed = awaited?.trial === undefined && awaited?.isRollback !== true;
  return hasServed && next !== undefined && (awaited === undefined || next.isRollback !== true);
}

function findRunningRevision(view: ClusterView, service: Service, hold: Hold | undefined): Revision | undefined {
  const revisions = revisionsOf(view, service.id);
  const named = revisions.find(({ number }) => number === hold?.runs);
  if (named !== undefined) return named;
  // A release that a stopped service has got without being held has no trial, and has not run.
  if (hold !== undefined && isStopped(service))
    return revisions.findLast(({ trial, outcome }) => trial === undefined || outcome === 'paused');
  const migrated = isIdle(view, service) ? findMigratedCode(view, service) : undefined;
  if (migrated !== undefined)
    return revisions.findLast(({ spec }) => sameRelease(service, spec.TaskTemplate, migrated));
  // Otherwise the code that ran last may be older than the last migration that has succeeded.
  if (hold === undefined && !hasSchedule(service.spec.Labels) && !hasRunSinceChange(view, service)) return undefined;
  const ran = listTasks(view, service).filter(hasRun);
  const last = ran.some(isLive) ? ran.filter(isLive) : ran;
  return revisions.findLast(({ spec }) => last.some((task) => sameCode(task.spec, spec.TaskTemplate)));
}

/** Whether the service has no hold, and no task of it runs. */
function isIdle(view: ClusterView, service: Service): boolean {
  return getHold(view, service) === undefined && !listTasks(view, service).some((task) => hasRun(task) && isLive(task));
}

/** Finds the service's code in the last deploy whose migrations have all succeeded. */
function findMigratedCode(view: ClusterView, service: Service): TaskSpec | undefined {
  const history = findStackHistory(view, service.spec);
  const lineage = history === undefined ? [] : listLineage(history, history.present);
  const deploy = lineage.find(({ outcome }) => outcome !== undefined && outcome.lacksRun !== true);
  return deploy && findDeployedRevision(view, service, deploy.number)?.spec.TaskTemplate;
}
