/**
 * The order of a release: a change of a service waits for the changes of its dependencies. New code
 * stays held if one of those fails. A start, a restart or a rollback waits for a bounded time,
 * since no dependency may keep old code down. `Service.hold` says which failures count. Pure.
 */
import { autoscaleOf } from '../../model/autoscale.ts';
import { sameSpec } from '../../model/equal.ts';
import { hasSchedule } from '../../model/job.ts';
import type { Service, Task } from '../../model/objects.ts';
import type { Hold } from '../../model/service.ts';
import { ownLabels, stackLabel } from '../../model/service-labels.ts';
import { isStopped } from '../../model/stopped.ts';
import { TaskState } from '../../model/task-state.ts';
import { isPaused, isRollback, isScaled, isUpdating } from '../../model/update.ts';
import type { ClusterView } from '../../model/view.ts';
import { completionOf, givenUpTasks } from '../outcome.ts';
import { isOneShot } from '../progress.ts';
import { endOf } from '../restarts.ts';
import { isServing } from '../serving.ts';
import { currentTask, isJob, slotsOf } from '../slot.ts';
import { endedByItself, isLive, isLiveOn, isWanted } from '../task.ts';
import { isUpToDate } from '../up-to-date.ts';
import { type Dependency, describeDependency, listDependencies, mustComplete } from './dependencies.ts';
import { getHold, hasBegun } from './hold.ts';
import type { StartWait } from './migration.ts';
import {
  findMigrationWait,
  hasRun,
  hasRunBefore,
  isMigration,
  isRolledBack,
  isRolledBackUnder,
  isSetAside,
  revisedAt,
  sameCode,
  sentAt,
} from './migration.ts';

/** How long old code waits for a dependency, beyond the start period of that one's health check. */
const patienceMs = 120_000;
/** How long the leader expects the next write of a deploy, whose client may have gone. */
export const deployStepMs = 5_000;
/** A failure is passed on through at most this many services. */
const depthMax = 50;

export interface ReleaseWait extends StartWait {
  /** The service whose change it waits for. Absent: it waits for its own migration. */
  readonly dependency?: string;
  /** When the change that it waits for failed, ms since the epoch. */
  readonly failedAt?: number;
}

/** How far a dependency's latest change has come, if it has not succeeded. */
type Change =
  | { readonly state: 'underway'; readonly until?: number }
  | { readonly state: 'failed'; readonly at: number; readonly why: string };

/** One question to the store. `known` has the waits by service, since dependants share them. */
interface Inquiry {
  readonly view: ClusterView;
  readonly now: number;
  readonly known: Map<string, ReleaseWait | undefined>;
  readonly depth: number;
}

/** Says why the service's update, run or start has to wait: for a migration, or another change. */
export function findReleaseWait(view: ClusterView, service: Service, now: number): ReleaseWait | undefined {
  return findWait({ view, now, known: new Map(), depth: 0 }, service);
}

function findWait(outer: Inquiry, service: Service): ReleaseWait | undefined {
  const { view, known, depth } = outer;
  if (known.has(service.id) || depth > depthMax) return known.get(service.id);
  if (isStopped(service) || ownLabels.dependsOn.read(service.spec.Labels).length === 0) return undefined;
  const inquiry = { ...outer, depth: depth + 1 };
  const waits = isSetAside(view, service)
    ? []
    : [...listMigrationWaits(inquiry, service), ...listOrderWaits(inquiry, service)];
  const wait = waits.find(({ hasFailed }) => hasFailed) ?? waits[0];
  known.set(service.id, wait);
  return wait;
}

/** Lists the wait for the service's migrations, and the failures that keep those from running. */
function listMigrationWaits(inquiry: Inquiry, service: Service): readonly ReleaseWait[] {
  const { view } = inquiry;
  const wait = findMigrationWait(view, service);
  if (wait === undefined) return [];
  const jobs = listDependencies(view, service)
    .filter(mustComplete)
    .map((one) => one.service);
  const ends = jobs
    .filter((job) => completionOf(view, job) !== 'succeeded')
    .flatMap((job) => job.updateStatus?.pausedAt ?? givenUpTasks(view, job).slice(0, 1).map(endOf));
  const failedAt = ends[0] ?? (wait.hasFailed ? getChangeTime(service) : undefined);
  const inherited = jobs.flatMap((job) => {
    const held = findWait(inquiry, job);
    return held?.hasFailed === true ? { dependency: job.spec.Name, ...held } : [];
  });
  return [failedAt === undefined ? wait : { ...wait, failedAt }, ...inherited];
}

function listOrderWaits(inquiry: Inquiry, service: Service): readonly ReleaseWait[] {
  const { view } = inquiry;
  const isAutomaticRollback = isRollback(service) && service.previousSpec === undefined;
  if (isAutomaticRollback || isPaused(service) || hasSchedule(service.spec.Labels)) return [];
  const hold = getHold(view, service);
  if (hold !== undefined) return listNewCodeWaits(inquiry, service, hold);
  const outdated = listOutdatedTasks(view, service);
  const isFirst = awaitsFirstTask(view, service);
  if (outdated.length === 0 && !isFirst) return [];
  const isStart = isFirst && getChangeTime(service) === service.startedAt;
  const hasNewCode = !isRolledBack(service) && outdated.some(({ spec }) => !sameCode(spec, service.spec.TaskTemplate));
  // The update has begun, or a leader of an earlier release has written the spec.
  if (runsOnce(view, service) || (hasNewCode && !isStart))
    return listNewCodeWaits(inquiry, service, sortFailures(inquiry, service));
  return listAwaited(view, service).flatMap((dependency) => {
    const { service: other } = dependency;
    if (isStopped(other) || meetsCondition(view, dependency, isStart)) return [];
    if (!isStart && assessChange(inquiry, other)?.state !== 'underway') return [];
    const startPeriod = other.spec.TaskTemplate.ContainerSpec.Healthcheck?.StartPeriod ?? 0;
    const until = findDeadline(inquiry, getChangeTime(service), patienceMs + startPeriod / 1e6);
    const wait = { text: describeDependency(dependency), hasFailed: false, dependency: other.spec.Name };
    return until === undefined ? [] : { ...wait, until };
  });
}

type Failures = Pick<Hold, 'ignored' | 'undone'>;

function listNewCodeWaits(inquiry: Inquiry, service: Service, { ignored, undone }: Failures): readonly ReleaseWait[] {
  const { view } = inquiry;
  const needsWholeUpdate = runsOnce(view, service);
  return listAwaited(view, service).flatMap((dependency): ReleaseWait | [] => {
    const { service: other } = dependency;
    const { Name } = other.spec;
    const isMet = meetsCondition(view, dependency);
    const text = isMet ? `service ${Name} has to finish its update first` : describeDependency(dependency);
    const wait = { text, hasFailed: false, dependency: Name };
    const fail = (why: string, failedAt: number) => ({
      ...wait,
      text: `service ${Name} comes first, but ${why}`,
      hasFailed: true,
      failedAt,
    });
    if (undone.includes(Name))
      return fail(isRolledBack(other) ? 'was rolled back' : 'its update has failed', revisedAt(other));
    const change = isMet && !needsWholeUpdate ? undefined : assessChange(inquiry, other);
    if (change?.state === 'failed' && !ignored.includes(Name)) return fail(change.why, change.at);
    if (change?.state === 'underway') return change.until === undefined ? wait : { ...wait, until: change.until };
    // A later deploy has mended the dependency, and may be about to replace this spec too.
    const { At = 0, Next = '' } = other.deployed ?? {};
    const until = At > getChangeTime(service) && Next !== '' ? findDeadline(inquiry, At, deployStepMs) : undefined;
    return until === undefined ? [] : { ...wait, until };
  });
}

/** Returns the record for code that has just been asked for. Undefined: there is nothing to hold. */
export function decideHold(view: ClusterView, service: Service, now: number): Hold | undefined {
  const { spec, specVersion, revision = 1 } = service;
  if (ownLabels.dependsOn.read(spec.Labels).length === 0 || hasSchedule(spec.Labels)) return undefined;
  const ran = listTasks(view, service).filter(hasRun);
  const present = ran.some(isLive) ? ran.filter(isLive) : ran.slice(-1);
  const isNew = present.length > 0 && !present.some((task) => sameCode(task.spec, spec.TaskTemplate));
  const isToRun = runsOnce(view, service) && !ran.some((task) => isUpToDate(task, service, view));
  if (!isNew && !isToRun) return undefined;
  return { revision, specVersion, ...sortFailures({ view, now, known: new Map(), depth: 0 }, service) };
}

/** Says which failures of its dependencies came before the service's change, and which undo it. */
function sortFailures(inquiry: Inquiry, service: Service): Failures {
  const changedAt = getChangeTime(service);
  const [ignored, undone]: [string[], string[]] = [[], []];
  for (const { service: other } of listAwaited(inquiry.view, service)) {
    // A dependency may fail before the client has sent the rest of its deploy.
    const isOfDeploy = changedAt === service.deployed?.At && sameDeploy(service, other);
    // An update that has begun has seen its dependencies work.
    const counts = (at: number, isOwn: boolean) =>
      !isUpdating(service) && !isStopped(other) && (changedAt < at || isOwn);
    const change = assessChange(inquiry, other);
    if (change?.state === 'failed' && !counts(change.at, isOfDeploy)) ignored.push(other.spec.Name);
    if (isRolledBack(other) && counts(revisedAt(other), isOfDeploy && isRollback(other))) undone.push(other.spec.Name);
  }
  for (const { service: job } of listDependencies(inquiry.view, service).filter(mustComplete))
    if (isRolledBackUnder(job, service)) undone.push(job.spec.Name);
  return { ignored, undone };
}

export function runsOnce(view: ClusterView, service: Service): boolean {
  return isJob(service) || (isOneShot(service.spec) && isMigration(view, service));
}

function assessChange(inquiry: Inquiry, service: Service): Change | undefined {
  const { view } = inquiry;
  const { updateStatus, spec } = service;
  if (isStopped(service))
    return getHold(view, service)?.runs === undefined ? undefined : { state: 'failed', at: 0, why: 'is stopped' };
  if (isPaused(service)) return { state: 'failed', at: updateStatus?.pausedAt ?? 0, why: 'its update has paused' };
  const held = findWait(inquiry, service);
  if (held?.failedAt !== undefined) return { state: 'failed', at: held.failedAt, why: 'a failure holds its update' };
  if (isUpdating(service)) return { state: 'underway' };
  if (held !== undefined) return { state: 'underway', ...(held.until !== undefined && { until: held.until }) };
  if (listOutdatedTasks(view, service).length > 0) return { state: 'underway' };
  const hasWorked = (task: Task): boolean =>
    task.status.state === TaskState.complete ||
    (isSinceStart(task, service) && (task.runningSince !== undefined || task.status.state === TaskState.running));
  if (listTasks(view, service).some((task) => hasWorked(task) && isUpToDate(task, service, view))) return undefined;
  // It is new or was started, or its update ignores failures. So no update judges it.
  const [since, limitMs] = [getChangeTime(service), ownLabels.progressDeadline.read(spec.Labels)];
  const until = findDeadline(inquiry, since, limitMs);
  if (until === undefined) return { state: 'failed', at: since + limitMs, why: 'does not start' };
  return { state: 'underway', ...(Number.isFinite(until) && { until }) };
}

/**
 * Lists the dependencies that keep running. Those of a migration count as its dependant's, so that
 * the order also holds when the migration does not run.
 */
function listAwaited(view: ClusterView, service: Service): readonly Dependency[] {
  const awaited: Dependency[] = [];
  const dependants = new Map([[service.id, service]]);
  // The loop also visits the migrations that it adds.
  for (const dependant of dependants.values()) {
    for (const one of listDependencies(view, dependant)) {
      if (mustComplete(one) || isJob(one.service)) dependants.set(one.service.id, one.service);
      else awaited.push(one);
    }
  }
  return awaited;
}

/** Whether a task of the dependency's present spec meets the condition. A start takes any. */
function meetsCondition(view: ClusterView, { service, condition }: Dependency, isStart = false): boolean {
  // A task with a health check reaches `running` only once it is healthy.
  const least = condition === 'service_started' ? TaskState.starting : TaskState.running;
  return listTasks(view, service).some((task) => {
    const isDone = task.status.state === TaskState.complete && isOneShot(service.spec);
    const isUp = task.status.state >= least && isLiveOn(task, view.get('node', task.nodeId));
    const isReady = isUp && (condition === 'service_started' || isServing(task));
    return (isUp && isStart) || ((isDone || isReady) && isUpToDate(task, service, view));
  });
}

/** Lists one task of each slot that the service's update has yet to reach. */
function listOutdatedTasks(view: ClusterView, service: Service): readonly Task[] {
  if (isJob(service) || (service.updateStatus !== undefined && !isUpdating(service))) return [];
  return slotsOf(listTasks(view, service), (id) => view.get('node', id)).flatMap(({ tasks }) => {
    const last = currentTask(tasks);
    if (last === undefined || [last, ...tasks.filter(isWanted)].some((task) => isUpToDate(task, service, view)))
      return [];
    // The update of a global service skips the nodes that take no task.
    const node = view.get('node', last.nodeId);
    const isOpen = node?.status.state === 'ready' && node.spec.Availability === 'active';
    const isInUse = isWanted(last) || last.status.state === TaskState.complete;
    return last.pinned !== true || (isOpen && isInUse) ? last : [];
  });
}

/** Whether no task has got a node since the service was created or started, or its run began. */
export function awaitsFirstTask(view: ClusterView, service: Service): boolean {
  const tasks = listTasks(view, service).filter((task) => task.jobIteration === service.jobStatus?.iteration);
  if (tasks.some((task) => isSinceStart(task, service) && hasBegun(task))) return false;
  // A start repeats no work that has come to its end.
  return tasks.some(isLive) || (tasks.length === 0 && isJob(service));
}

function isSinceStart(task: Task, { startVersion = 0 }: Service): boolean {
  return task.specVersion >= startVersion || isLive(task);
}

function listTasks(view: ClusterView, { id }: Service): readonly Task[] {
  return [...view.tasksOfService(id)];
}

/** Returns when the user last asked for the service's spec. A deploy may ask for the same again. */
function getChangeTime(service: Service): number {
  return Math.max(sentAt(service), service.deployed?.At ?? 0, service.startedAt ?? 0);
}

/** Returns the end of a period that still lasts. The clock may have been set back. */
function findDeadline({ now }: Inquiry, since: number, limitMs: number): number | undefined {
  return Math.abs(now - since) < limitMs ? since + limitMs : undefined;
}

/** Whether one `stack deploy` was the last to change both services. */
export function sameDeploy(one: Service, other: Service): boolean {
  const isSameStack = one.spec.Labels[stackLabel] === other.spec.Labels[stackLabel];
  return isSameStack && one.deployed !== undefined && one.deployed.Number === other.deployed?.Number;
}

/** Finds the task that a stop has ended under a hold, and that the start of its slot copies. */
export function findStoppedTask(
  view: ClusterView,
  service: Service,
  kept: readonly Task[],
  now: number,
): Task | undefined {
  const last = kept.filter(hasRun).sort((one, other) => endOf(other) - endOf(one))[0];
  if (last === undefined || endedByItself(last) || getHold(view, service)?.runs === undefined) return undefined;
  if (runsOnce(view, service) || findReleaseWait(view, service, now) === undefined) return undefined;
  // Old code must not meet a schema that has changed since it stopped.
  const isMigrated = listDependencies(view, service)
    .filter(mustComplete)
    .flatMap((job) => listTasks(view, job.service))
    .some((task) => task.status.state === TaskState.complete && endOf(task) > endOf(last));
  return isMigrated ? undefined : last;
}

/** Finds the task of the old code that a new slot copies while the new spec waits. */
export function findOldCodeTemplate(view: ClusterView, service: Service, now: number): Task | undefined {
  if (isJob(service) || findReleaseWait(view, service, now) === undefined) return undefined;
  const { id, spec, previousSpec = spec } = service;
  // Replicas and nodes that come with the new code may not suit the old one.
  const isResized = !isScaled(previousSpec, spec) && !sameSpec(previousSpec.Mode, spec.Mode);
  if (isResized && autoscaleOf(spec) === undefined) return undefined;
  return [...view.tasksOfService(id)].findLast(
    (task) =>
      isLive(task) &&
      sameSpec(task.spec.Placement?.Constraints ?? [], spec.TaskTemplate.Placement?.Constraints ?? []) &&
      !sameCode(task.spec, spec.TaskTemplate) &&
      hasRunBefore(view, service, task.spec),
  );
}
