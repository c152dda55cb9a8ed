/**
 * A write with new code waits beside its service, as `Service.next`, until the changes before it
 * have worked. If one of those fails, the write is never made. Pure.
 */

import { defined } from '../lib/defined.ts';
import type { Service } from '../model/objects.ts';
import { isPaused } from '../model/releases/update.ts';
import { routeAddress } from '../model/routes/route.ts';
import { routesOf } from '../model/routes/routing.ts';
import { ownLabels, stackLabel } from '../model/services/labels.ts';
import { isUnreleased, isWaiting } from '../model/services/next-spec.ts';
import type { AwaitedChange, NextSpec } from '../model/services/service.ts';
import { isStopped } from '../model/services/stopped.ts';
import type { ClusterView } from '../model/view.ts';
import { completionOf } from '../tasks/outcome.ts';
import { isUpToDate } from '../tasks/up-to-date.ts';
import { bringsNewCode, findDeadline, listTasks, meetsCondition, runsOnce } from './change.ts';
import {
  collectUpstream,
  type Dependency,
  describeDependency,
  isOff,
  isRun,
  listAwaited,
  listDependencies,
  mustComplete,
} from './dependencies.ts';
import { findStoredFailure } from './deploy-failure.ts';
import { hasRun, isCancelled, migrationsOf, type StartWait, sentAt } from './migration.ts';
import { assessChange, assessDeadline, type Change, failed, underway } from './order.ts';

/**
 * How long a write of Docker's `stack deploy` waits for a migration that may still be sent. That
 * client may ask a registry between any two writes.
 */
const reorderMs = 30_000;

export interface NextWait extends StartWait {
  /** The service that the write waits for, or its own service if the write was refused. */
  readonly dependency: string;
  /** The wait goes on until somebody starts that service. */
  readonly needsStart?: true;
}

/** Whether the write is never made. */
export function isFinal(wait: NextWait | undefined): wait is NextWait & { readonly hasFailed: true } {
  return wait?.hasFailed === true && wait.needsStart === undefined;
}

/** A write that is about to be stored or made. */
export type AskedWrite = Omit<NextSpec, 'after'>;

/** A write, with its service as it will be afterwards. The new labels name the dependencies. */
interface Subject {
  readonly view: ClusterView;
  readonly service: Service;
  readonly write: AskedWrite;
  readonly now: number;
}

function toSubject(view: ClusterView, service: Service, write: AskedWrite, now: number): Subject {
  return { view, service: { ...service, spec: write.spec ?? service.spec }, write, now };
}

/** Records the state of a dependency whose change a write is to wait for. */
export function noteChange({ spec, revision = 1, deployed, droppedWrites }: Service): AwaitedChange {
  return { name: spec.Name, revision, deploy: deployed?.Number ?? 0, ...defined({ droppedWrites }) };
}

/** Lists the dependencies' changes that have not worked so far, and that `counts` selects. */
export function listOpenChanges(
  view: ClusterView,
  service: Service,
  write: AskedWrite,
  counts: (dependency: Dependency, change: Change) => boolean,
): readonly AwaitedChange[] {
  const subject = toSubject(view, service, write, write.at);
  const open = listCandidates(subject).filter((dependency) => {
    const change = assess(subject, dependency);
    return change !== undefined && counts(dependency, change);
  });
  return [...new Set(open.map((dependency) => dependency.service))].map(noteChange);
}

/**
 * Lists the migrations that Docker's `stack deploy` may still send, because it writes the services
 * in random order. `sent` names those that it has written already.
 */
export function listExpectedChanges(
  view: ClusterView,
  service: Service,
  write: AskedWrite,
  sent: readonly string[],
): readonly AwaitedChange[] {
  const { Labels } = write.spec ?? service.spec;
  const optional = ownLabels.optionalDependencies.read(Labels);
  const expectedUntil = write.at + reorderMs;
  return migrationsOf(Labels).flatMap((name) => {
    const job = view.serviceByName(name);
    if (optional.includes(name) || sent.includes(name)) return [];
    if (job === undefined) return { name, revision: 0, expectedUntil };
    if (job.spec.Labels[stackLabel] !== Labels[stackLabel]) return [];
    // The expected write replaces one that the migration has beside it.
    const droppedWrites = (job.droppedWrites ?? 0) + (job.next === undefined ? 0 : 1);
    return { ...noteChange(job), droppedWrites, expectedUntil };
  });
}

function getRequestTime(job: Service): number {
  return Math.max(sentAt(job), job.next?.at ?? 0);
}

/** Whether a step of the same deploy has written the dependency, or has asked to. */
export function isInDeploy(dependency: Service, service: Service, { records: { step } }: AskedWrite): boolean {
  const isSibling = dependency.spec.Labels[stackLabel] === service.spec.Labels[stackLabel];
  return isSibling && step !== undefined && dependency.deployed?.Number === step.Number;
}

/**
 * Lists the new services that take a route from this write, and may not start before a migration.
 * If a deploy moves a route from `web` to such an `api`, the write of `web` waits as long as `api`
 * does, so that the route is served meanwhile. An `api` that depends on `web` is left out, since
 * each would wait for the other.
 */
export function listUnreleasedTakers(view: ClusterView, service: Service, { spec }: AskedWrite): readonly Service[] {
  if (spec === undefined) return [];
  const remaining = new Set(routesOf(spec).map(routeAddress));
  const given = routesOf(service.spec).filter((route) => !remaining.has(routeAddress(route)));
  const takers = given.flatMap((route) =>
    [...view.servicesBy('host', route.host)].filter((other) =>
      routesOf(other.spec).some((one) => routeAddress(one) === routeAddress(route)),
    ),
  );
  return [...new Set(takers)]
    .filter((one) => isUnreleased(one) && migrationsOf(one.spec.Labels).length > 0)
    .filter((one) => !collectUpstream(view, one.spec.Name).has(service.spec.Name));
}

/** Says what the service's next write waits for. Undefined: there is none, or it is due. */
export function findNextWait(view: ClusterView, service: Service, now: number): NextWait | undefined {
  const { next, spec } = service;
  if (next === undefined) return undefined;
  const { failure, limitedTo, after } = next;
  if (failure !== undefined)
    return { text: failure.text, hasFailed: true, dependency: failure.dependency ?? spec.Name };
  if (limitedTo !== undefined && (view.whole ?? view).get('access', limitedTo) === undefined)
    return { text: 'the access that asked for it was removed', hasFailed: true, dependency: spec.Name };
  const subject = toSubject(view, service, next, now);
  const candidates = Map.groupBy(listCandidates(subject), (dependency) => dependency.service.spec.Name);
  const takers = listUnreleasedTakers(view, service, next).filter(({ spec }) =>
    after.some(({ name }) => name === spec.Name),
  );
  const waits = [
    ...after.flatMap((awaited) => listWaits(subject, awaited, candidates.get(awaited.name) ?? [])),
    ...takers.flatMap((taker) => findNextWait(view, taker, now) ?? []),
  ];
  const first = waits.find(isFinal) ?? waits.find(({ needsStart }) => needsStart) ?? waits[0];
  const deadlines = waits.flatMap(({ until }) => until ?? []);
  return first !== undefined && deadlines.length > 0 ? { ...first, until: Math.min(...deadlines) } : first;
}

/** Lists the dependencies that a write may wait for. One may occur with several conditions. */
function listCandidates({ view, service }: Subject): readonly Dependency[] {
  return [...listDependencies(view, service).filter(isRun), ...listAwaited(view, service)];
}

/** Lists the waits for one change. `dependencies` has the conditions on its service. */
function listWaits(subject: Subject, awaited: AwaitedChange, dependencies: readonly Dependency[]): readonly NextWait[] {
  const { view, service, write, now } = subject;
  const { name, revision, expectedUntil } = awaited;
  const other = view.serviceByName(name);
  const fail = (why: string): NextWait[] => [
    { text: `service ${name} comes first, but ${why}`, hasFailed: true, dependency: name },
  ];
  const until = expectedUntil && findDeadline(now, write.at, expectedUntil - write.at);
  if (until !== undefined && (other === undefined || getRequestTime(other) < write.at))
    return [{ text: `a new version of service ${name} may follow`, hasFailed: false, dependency: name, until }];
  const isOptional = ownLabels.optionalDependencies.read(service.spec.Labels).includes(name);
  if (other === undefined) return isOptional || revision === 0 ? [] : fail('was removed');
  const isRequired = !isOptional && migrationsOf(service.spec.Labels).includes(name);
  if (isOff(other) && dependencies.length === 0 && isRequired) return fail('was scaled to 0');
  return dependencies.flatMap((dependency) => {
    const change = findUndoing(dependency, awaited) ?? assess(subject, dependency);
    if (change === undefined) return [];
    if (change.state === 'failed') return dependency.isOptional ? [] : fail(change.why);
    const { state: _, ...details } = change;
    const text = `${describeDependency(dependency)}${change.needsStart ? ', but is stopped' : ''}`;
    // If the dependency is stopped and this service is not, a command would wait until somebody
    // starts the dependency. So the command fails, although the write stays (`isFinal`).
    const hasFailed = change.needsStart === true && !isStopped(service);
    return { text, hasFailed, dependency: name, ...details };
  });
}

/**
 * Says why the awaited change is gone. What has taken its place may work, but proves nothing: an
 * earlier version of a migration succeeds without preparing for the code that waits.
 */
function findUndoing(dependency: Dependency, awaited: AwaitedChange): Change | undefined {
  const { rollbackRevision = 0, droppedWrites = 0, deployed } = dependency.service;
  if (rollbackRevision > awaited.revision) return failed('was rolled back');
  if (droppedWrites > (awaited.droppedWrites ?? 0)) return failed('its update was dropped');
  const isOvertaken = awaited.deploy !== undefined && (deployed?.Number ?? 0) > awaited.deploy;
  return isOvertaken && isRun(dependency) ? failed('a later deploy has changed it') : undefined;
}

/** Judges the dependency's latest change. Undefined: the write need not wait for it. */
function assess(subject: Subject, dependency: Dependency): Change | undefined {
  if (dependsOnRecord(subject, dependency)) return isWaiting(dependency.service) ? underway : failed('was not updated');
  const change = isRun(dependency) ? assessRun(subject, dependency) : assessServer(subject, dependency);
  return change?.state === 'underway' && hasFailedDeploy(subject, dependency) ? failed('has failed') : change;
}

/**
 * Whether the write's deploy has failed for the dependency, or for a service that this one needs.
 * Either may recover, but the deploy has said that nothing more ships.
 */
function hasFailedDeploy({ view, service, write }: Subject, { service: other }: Dependency): boolean {
  if (!isInDeploy(other, service, write)) return false;
  const needed = listAwaited(view, other).flatMap((one) => (one.isOptional ? [] : one.service));
  return [other, ...needed].some((one) => findStoredFailure(view, one) !== undefined);
}

function assessServer({ view, service, write, now }: Subject, dependency: Dependency): Change | undefined {
  // Both are stopped, and the dependency has new code. Only its start will show whether that works.
  const isUntried = isStopped(service) && isStopped(dependency.service) && bringsNewCode(view, dependency.service);
  if (isUntried && write.rotation === undefined) return { ...underway, needsStart: true };
  // A job may have only one attempt, so it waits for the whole change, and not for its first task.
  const isMet = !runsOnce(view, service) && meetsCondition(view, dependency);
  return isMet ? undefined : assessChange(view, dependency, now);
}

/** Whether the dependency's own waiting or failed write decides, rather than its tasks. */
function dependsOnRecord({ service, write }: Subject, dependency: Dependency): boolean {
  const { next } = dependency.service;
  // A new password does not wait for the dependency's new code, which may never come.
  if (next === undefined || (write.rotation !== undefined && next.rotation === undefined)) return false;
  if (next.failure === undefined || isRun(dependency)) return true;
  // If the dependency's write had failed before this one was asked for, the dependency still runs
  // its old code. That holds this write up only if both are of one deploy.
  const isOfDeploy = next.records.step !== undefined && isInDeploy(dependency.service, service, write);
  return isOfDeploy || next.failure.at >= write.at;
}

function assessRun({ view, service, write, now }: Subject, dependency: Dependency): Change | undefined {
  const { service: job } = dependency;
  const completion = completionOf(view, job);
  if (completion === 'succeeded' || (!mustComplete(dependency) && hasStarted(view, job))) return undefined;
  if (isCancelled(view, job)) return failed('was cancelled');
  if (isStopped(job)) {
    // A deploy to stopped services takes effect at their start, in whichever order they start.
    const isNew = write.spec === undefined;
    const wasStopped = isNew || isStopped(service) || (service.startedAt ?? 0) >= write.at;
    if (!wasStopped || (dependency.isOptional && !isStopped(service))) return failed('is stopped');
    return { ...underway, needsStart: true };
  }
  return completion === 'failed' || isPaused(job) ? failed('has failed') : assessDeadline(view, job, now);
}

function hasStarted(view: ClusterView, job: Service): boolean {
  return listTasks(view, job).some((task) => hasRun(task) && isUpToDate(task, job, view));
}
