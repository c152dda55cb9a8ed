/** Decides which rollback to offer or advise: only one that would do something. Pure. */

import { sameCode, sameService } from '../../model/equal.ts';
import type { Service } from '../../model/objects.ts';
import type { Problem } from '../../model/problem.ts';
import type { StackHistory } from '../../model/releases/deploy-record.ts';
import { findHistory, findPoint, listRouteSecretReturns } from '../../model/releases/deploys.ts';
import { keepingReplicas } from '../../model/schedules/autoscale.ts';
import { findVersion, listVersions } from '../../model/services/file-versions.ts';
import { hasSchedule } from '../../model/services/job.ts';
import { stackLabel } from '../../model/services/labels.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { completionOf } from '../../tasks/outcome.ts';
import { isJob } from '../../tasks/slot.ts';
import { collectOneTime } from '../deploy-outcome.ts';
import { findDeployedRevision } from '../deploy-progress.ts';
import { isCancelled, isMigration, isRolledBack } from '../migration.ts';
import { sameRelease } from '../rotation.ts';
import { findSkip, listTriedRevisions } from '../trial.ts';
import { hasVersionFailed } from './failed-versions.ts';
import { listHandedBack } from './hand-back.ts';
import {
  findReturn,
  findStackWayBack,
  isChangedByHand,
  listReturnable,
  needsChoice,
  type Stack,
} from './stack-return.ts';
import { findWayBack } from './way-back.ts';

/**
 * Whether a `stack rollback` that names no deploy would change something, and would not stop to ask
 * for a choice.
 */
export function isRollbackOffered(stack: Stack): boolean {
  const { target, passed } = findStackWayBack(stack);
  if (target === undefined || passed.some(({ outcome }) => outcome?.isInPart)) return false;
  const { number } = target;
  const isInTheWay = (service: Service): boolean => {
    if (isChangedByHand(stack, service)) return true;
    if (findPoint(service, number) === undefined) return false;
    if (findDeployedRevision(stack.view, service, number) === undefined) return true;
    return needsChoice(stack, service, number) && getsOtherSpec(stack, service, number);
  };
  return (
    stack.services.some((service) => findPoint(service, number) !== undefined) &&
    wouldChange(stack, number) &&
    !listReturnable(stack).some(isInTheWay)
  );
}

/**
 * Whether the return to a deploy would write a service or a route's secret or config, drop a write,
 * or cancel a migration.
 */
export function wouldChange(stack: Stack, deploy: number, withSecrets = false): boolean {
  const { view, history, services } = stack;
  return (
    services.some(({ next }) => next?.spec !== undefined) ||
    [...collectOneTime(services)].some((job) => completionOf(view, job) !== 'succeeded' && !isCancelled(view, job)) ||
    listRouteSecretReturns(history, deploy).some(({ After }) => findVersion(view, After)?.replacedAt === undefined) ||
    listReturnable(stack).some((service) => getsOtherSpec(stack, service, deploy, withSecrets)) ||
    services.some((service) => listHandedBack(stack, service, deploy).length > 0)
  );
}

function getsOtherSpec(stack: Stack, service: Service, deploy: number, withSecrets = false): boolean {
  const { spec = service.spec } = findReturn(stack, service, deploy, withSecrets) ?? {};
  return !sameService(keepingReplicas(spec, service.spec), service.spec);
}

/**
 * Returns the rollback command to advise for the service, if any. What a deploy has brought goes
 * back with its whole stack, or the services would mix two releases.
 */
export function adviseRollback(view: ClusterView, service: Service, now: number): Problem['remedy'] {
  const stack = service.spec.Labels[stackLabel];
  if (stack !== undefined && goesBackWithStack(view, service, now))
    return [{ run: `tscluster stack rollback ${stack}` }];
  // After a rollback, advise a revision by its number: the same rollback again would end on the
  // same code.
  const further = isRolledBack(service) && !keepsItsSpec(view, service) ? adviseAfterRollback(view, service, now) : [];
  if (further.length > 0) return further;
  return hasWayBack(view, service, now) ? [{ run: `tscluster service rollback ${service.spec.Name}` }] : [];
}

/** Whether `service rollback` would drop a write, or give the service another spec. */
function hasWayBack(view: ClusterView, service: Service, now: number): boolean {
  const { spec, previousSpec, next, updateStatus } = service;
  if ((next?.spec ?? next?.rotation) !== undefined) return true;
  // The rollback of a job would run its earlier version.
  if (previousSpec === undefined || (keepsItsSpec(view, service) && updateStatus === undefined)) return false;
  return !sameService(findWayBack(view, service, { spec: previousSpec }, now).spec, spec);
}

/**
 * Names the last revision that has served, for a rollback that has ended on one which never has.
 * That can be code that the service got while it was stopped, or a new password with a typo, which
 * the rollback has left in place.
 */
export function adviseAfterRollback(view: ClusterView, service: Service, now: number): Problem['remedy'] {
  const revisions = listTriedRevisions(view, service, now);
  const failed = revisions.filter(({ trial }) => trial !== undefined);
  if (revisions.at(-1)?.trial === undefined) return [];
  // A revision that was never tried has no trial, so also check that neither its code nor its files
  // have failed elsewhere.
  const target = revisions.findLast(
    ({ number, spec: { TaskTemplate } }) =>
      failed.every((one) => one.number < number || !sameCode(one.spec.TaskTemplate, TaskTemplate)) &&
      !listVersions(TaskTemplate).some((version) => hasVersionFailed(view, version, now)),
  );
  if (target === undefined) return [];
  // Old code must not meet data that newer code has changed, unless it does so already.
  const isOther = ({ TaskTemplate }: ServiceSpec): boolean =>
    !sameRelease(service, TaskTemplate, target.spec.TaskTemplate);
  const isRisky =
    isOther(service.spec) &&
    failed.some(({ number, spec, trial }) => number > target.number && trial?.mayHaveWritten === true && isOther(spec));
  return isRisky ? [] : [{ run: `tscluster service rollback --to ${target.number} ${service.spec.Name}` }];
}

/** What the advice for each service needs to know of its stack. */
interface StackAdvice {
  readonly view: ClusterView;
  readonly version: number;
  readonly now: number;
  /** The ids of the services whose change a `stack rollback` would undo. */
  readonly undone: ReadonlySet<string>;
}

/** Each answer reads the whole stack, and a list of problems may ask for all of its services. */
const advice = new WeakMap<StackHistory, StackAdvice>();

function goesBackWithStack(view: ClusterView, service: Service, now: number): boolean {
  const name = service.spec.Labels[stackLabel] ?? '';
  const history = findHistory([...view.servicesBy('history', name)]);
  if (history === undefined) return false;
  const known = advice.get(history);
  if (known?.view === view && known.version === view.version && known.now === now) return known.undone.has(service.id);
  const undone = collectUndone({ view, now, history, services: [...view.servicesOfStack(name)] });
  advice.set(history, { view, version: view.version, now, undone });
  return undone.has(service.id);
}

function collectUndone(stack: Stack): ReadonlySet<string> {
  const { view, now, services } = stack;
  const last = Math.max(...services.map(({ deployed }) => deployed?.Number ?? 0));
  const hasWaited = ({ next }: Service): boolean => next?.spec !== undefined && next.records.step !== undefined;
  const undone = services.filter(
    (one) => hasWaited(one) || (one.deployed?.Number === last && hasDeployedChange(view, one, now)),
  );
  // A rollback gives migrations and one-time jobs no other spec. So if the deploy has changed only
  // those, it helps only where it drops a waiting write.
  const mends = undone.some((one) => hasWaited(one) || !keepsItsSpec(view, one)) && isRollbackOffered(stack);
  return new Set(mends ? undone.map(({ id }) => id) : []);
}

/**
 * Whether the change that the service's last deploy made is still there to be rolled back. It is if
 * the service has that deploy's spec, or if there was no rollback since, and neither that spec nor
 * a later one has served.
 */
function hasDeployedChange(view: ClusterView, service: Service, now: number): boolean {
  const { deployed, revision = 1 } = service;
  if (deployed?.Before === undefined) return false;
  const { Revision } = deployed.After;
  const rolledBackSince = (service.rollbackRevision ?? 0) > Revision;
  return (
    Revision === revision || (!rolledBackSince && (findSkip(view, service, revision, now)?.to ?? revision) < Revision)
  );
}

function keepsItsSpec(view: ClusterView, service: Service): boolean {
  return (isJob(service) && !hasSchedule(service.spec.Labels)) || isMigration(view, service);
}
