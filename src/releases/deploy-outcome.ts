/** Whether a deploy of a stack has worked. Its history and its exit code both say this. Pure. */

import { defined } from '../lib/defined.ts';
import { ellipsis } from '../lib/text.ts';
import { effectiveUpdateConfig } from '../model/defaults.ts';
import type { Service } from '../model/objects.ts';
import {
  type DeployFailure,
  type DeployOutcome,
  type DeployRecord,
  failuresMax,
} from '../model/releases/deploy-record.ts';
import { findHistory, findPoint } from '../model/releases/deploys.ts';
import { isUpdating } from '../model/releases/update.ts';
import { hasSchedule } from '../model/services/job.ts';
import { ownLabels } from '../model/services/labels.ts';
import { getWaitingSpec } from '../model/services/next-spec.ts';
import { isStopped } from '../model/services/stopped.ts';
import { TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { endOf } from '../tasks/restarts.ts';
import { isHealthy } from '../tasks/serving.ts';
import { isJob } from '../tasks/slot.ts';
import { awaitsFirstTask, getChangeTime, listTasks } from './change.ts';
import {
  findServiceProgress,
  followVerdict,
  missedDeadline,
  type Progress,
  waitsForDependency,
} from './deploy-progress.ts';
import { migrationsOf } from './migration.ts';
import { findCrashVerdict, findUnchangedRoutesVerdict } from './start-verdict.ts';
import { findReachVerdict, isHandingOver } from './unreached-routes.ts';

const messageCharsMax = 400;

interface ServiceProgress extends Progress {
  readonly service: Service;
  readonly name: string;
  readonly isOneTime: boolean;
}

/** The input of the rules that look at several services, such as `failCrashing`. */
interface Moment {
  readonly view: ClusterView;
  readonly deploy: DeployRecord;
  readonly now: number;
  /** When the last of the services that have served began to work. */
  readonly readyAt: number;
}

/**
 * Lists the migrations and one-time jobs among the services of a stack. No rollback gives them
 * another spec, because their earlier version would meet the data of the later one.
 */
export function collectOneTime(services: readonly Service[]): ReadonlySet<Service> {
  const awaited = new Set(
    services.flatMap(({ spec, next }) => [spec, next?.spec ?? spec].flatMap(({ Labels }) => migrationsOf(Labels))),
  );
  return new Set(services.filter((one) => awaited.has(one.spec.Name) || (isJob(one) && !hasSchedule(one.spec.Labels))));
}

/** Returns the outcome of a stack's present deploy. `services` are all that the stack has. */
export function findDeployOutcome(
  view: ClusterView,
  services: readonly Service[],
  deploy: DeployRecord,
  now: number,
): DeployOutcome {
  const { outcome: known } = deploy;
  if (known?.state === 'worked') return known;
  const all = listServiceProgress(view, services, deploy, now);
  const select = (...states: readonly Progress['state'][]) => all.filter(({ state }) => states.includes(state));
  const [served, behind] = [select('served'), select('open', 'blocked', 'failed')];
  const names = new Set(all.map(({ name }) => name));
  // Without this, `service rm` of the one service that has failed would make the deploy a success.
  const hasLost = known?.state === 'failed' && known.services.some((name) => !names.has(name));
  const removed = (findHistory(services)?.removed ?? [])
    .filter(({ name, last, isChanged }) => isChanged && last === deploy.number && !names.has(name))
    .map(({ name }) => ({ service: name, message: 'it was removed' }));
  const isUntried = served.length === 0 && services.every(isStopped);
  if (behind.length + removed.length === 0 && !hasLost && !isUntried && !deploy.hasStepsLeft)
    return { state: 'worked', services: [] };
  const facts = {
    ...(all.some((one) => (one.state === 'served' && !one.isOneTime) || one.isInPart) && { isInPart: true as const }),
    ...(behind.some(({ isOneTime }) => isOneTime) && { lacksRun: true as const }),
    ...(all.some(isUnderWay) && { isOpen: true as const }),
  };
  // Once no service is under way, the stored causes are final. Otherwise a service that has worked,
  // and is then rolled back with the others, would be listed as failed too.
  if (known?.state === 'failed' && (!known.isOpen || known.failures === undefined)) {
    const { isInPart: _, lacksRun: __, isOpen: ___, ...causes } = known;
    return { ...causes, ...facts };
  }
  const failures = [...(known?.failures ?? []), ...select('failed', 'blocked').map(describeFailure), ...removed];
  if (failures.length > 0) return { state: 'failed', ...describeCauses(failures), ...facts };
  return { state: 'unfinished', services: behind.slice(0, failuresMax).map(({ name }) => name), ...facts };
}

function describeFailure({ name, state, message = '' }: ServiceProgress): DeployFailure {
  return {
    service: name,
    message: ellipsis(message, messageCharsMax),
    ...(state === 'blocked' && { isBlocked: true }),
  };
}

/** Keeps the first failure of each service, and puts the services that were only blocked last. */
function describeCauses(found: readonly DeployFailure[]): Omit<DeployOutcome, 'state'> {
  const first = [...Map.groupBy(found, ({ service }) => service).values()].flatMap((own) => own.slice(0, 1));
  const [failed, blocked] = [first.filter(({ isBlocked }) => !isBlocked), first.filter(({ isBlocked }) => isBlocked)];
  const failures = [...failed, ...blocked].slice(0, failuresMax);
  return {
    services: (failed.length > 0 ? failed : blocked).slice(0, failuresMax).map(({ service }) => service),
    failures,
    ...defined({ message: failures[0]?.message, more: first.length - failures.length || undefined }),
  };
}

/** Whether the service will work or fail by itself. A stopped one waits for its start. */
function isUnderWay({ state, service }: ServiceProgress): boolean {
  return state === 'open' && !isStopped(service);
}

/** Judges each service by itself, and then by the rules that depend on the others. */
function listServiceProgress(
  view: ClusterView,
  services: readonly Service[],
  deploy: DeployRecord,
  now: number,
): readonly ServiceProgress[] {
  const oneTime = collectOneTime(services);
  const alone = services.flatMap((service): ServiceProgress | [] => {
    if (findPoint(service, deploy.number) === undefined) return [];
    const isOneTime = oneTime.has(service);
    return {
      ...findServiceProgress(view, service, deploy, { now, isOneTime }),
      service,
      name: service.spec.Name,
      isOneTime,
    };
  });
  const readyAt = alone
    .flatMap(({ state, service }) => (state === 'served' ? listTasks(view, service) : []))
    .map((task) => (task.status.state === TaskState.complete ? endOf(task) : (task.runningSince ?? 0)))
    .reduce((last, at) => Math.max(last, at), deploy.at);
  const moment = { view, deploy, now, readyAt };
  const rules = [failCrashing, failUnstarted, blockDependants, failClosedRoutes, failUnreached];
  return rules.reduce<readonly ServiceProgress[]>((all, rule) => rule(all, moment), alone);
}

/**
 * Fails the new services that keep crashing, but not while an unrelated service is under way. A
 * site without `depends_on` may crash only until its database is up.
 */
function failCrashing(all: readonly ServiceProgress[], { view, now, readyAt }: Moment): readonly ServiceProgress[] {
  const verdicts = new Map(
    all.flatMap((one) => {
      const verdict = one.isStarting && isUnderWay(one) ? findCrashVerdict(view, one.service, now, readyAt) : undefined;
      return verdict === undefined ? [] : [[one, followVerdict(verdict)] as const];
    }),
  );
  if (isAnotherUnderWay(all, [...verdicts.keys()])) return all;
  return all.map((one) => ({ ...one, ...verdicts.get(one) }));
}

/**
 * Fails the services that have got no task started within their deadline, counted from when the
 * others work. This ends a wait for a node or a dependency that was broken before the deploy.
 */
function failUnstarted(all: readonly ServiceProgress[], { view, now, readyAt }: Moment): readonly ServiceProgress[] {
  const unstarted = new Set(all.filter((one) => one.isStarting && isUnderWay(one) && hasNotBegun(view, one)));
  if (isAnotherUnderWay(all, [...unstarted])) return all;
  const isLate = ({ service }: ServiceProgress): boolean =>
    now - Math.max(readyAt, getChangeTime(service)) >=
    ownLabels.progressDeadline.read(service.spec.Labels) + effectiveUpdateConfig(service.spec.UpdateConfig).monitorMs;
  return all.map((one) => (unstarted.has(one) && isLate(one) ? { ...one, ...missedDeadline } : one));
}

/**
 * Marks the new services whose first tasks wait for a dependency that has failed. They start after
 * all if its earlier version runs, or is on its way back.
 */
function blockDependants(all: readonly ServiceProgress[], { view }: Moment): readonly ServiceProgress[] {
  const failed = all
    .filter(({ state }) => state === 'failed' || state === 'blocked')
    .filter(({ service }) => !isUpdating(service) && !listTasks(view, service).some(isHealthy));
  const blockers = findDependants(all, failed, (one) => isUnderWay(one) && waitsForDependency(view, one.service));
  return all.map((one) => {
    const blocker = blockers.get(one);
    return blocker === undefined
      ? one
      : { ...one, state: 'blocked', message: `it waits for ${blocker}, which has failed` };
  });
}

/** Fails a service that the deploy has left alone, if the others work and its route has closed. */
function failClosedRoutes(
  all: readonly ServiceProgress[],
  { view, deploy, now, readyAt }: Moment,
): readonly ServiceProgress[] {
  const { closedBefore, number } = deploy;
  if (closedBefore === undefined || all.some(({ state }) => state !== 'served' && state !== 'idle')) return all;
  return all.map((one) => {
    if (findPoint(one.service, number)?.isChanged || closedBefore.includes(one.name)) return one;
    const verdict = findUnchangedRoutesVerdict(view, one.service, now, readyAt);
    return verdict === undefined ? one : { ...one, ...followVerdict(verdict) };
  });
}

/** Keeps a service open, and then fails it, while a proxy does not reach its route. */
function failUnreached(all: readonly ServiceProgress[], { view, deploy, now }: Moment): readonly ServiceProgress[] {
  return all.map((one) => {
    if (one.state !== 'served' && one.state !== 'idle') return one;
    const verdict = findReachVerdict(one.service, deploy, now);
    if (verdict !== undefined) return { ...one, ...followVerdict(verdict) };
    return isHandingOver(view, one.service, deploy, now) ? { ...one, state: 'open', isInPart: true } : one;
  });
}

function hasNotBegun(view: ClusterView, { service }: ServiceProgress): boolean {
  return listTasks(view, service).length === 0 || awaitsFirstTask(view, service);
}

/** Whether a service is under way that is neither one of these, nor depends on one. */
function isAnotherUnderWay(all: readonly ServiceProgress[], these: readonly ServiceProgress[]): boolean {
  const related = new Set([...these, ...findDependants(all, these, isUnderWay).keys()]);
  return all.some((one) => isUnderWay(one) && !related.has(one));
}

/**
 * Finds the services that pass `counts` and depend on one of `roots`, also through one another.
 * Gives each the name of that dependency.
 */
function findDependants(
  all: readonly ServiceProgress[],
  roots: readonly ServiceProgress[],
  counts: (one: ServiceProgress) => boolean,
): ReadonlyMap<ServiceProgress, string> {
  const found = new Map<ServiceProgress, string>();
  if (roots.length === 0) return found;
  const edges = all.filter(counts).flatMap((one) => {
    const { Labels } = getWaitingSpec(one.service) ?? one.service.spec;
    return ownLabels.dependsOn.read(Labels).map(({ name }) => ({ name, one }));
  });
  const byDependency = Map.groupBy(edges, ({ name }) => name);
  const queue = new Set(roots);
  for (const { name } of queue)
    for (const { one } of byDependency.get(name) ?? []) {
      if (!queue.has(one)) found.set(one, name);
      queue.add(one);
    }
  return found;
}
