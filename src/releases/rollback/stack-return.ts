/** Where the rollback of a stack goes, and what it gives each service. Pure. */

import { nonEmpty } from '../../lib/defined.ts';
import { listed } from '../../lib/listed.ts';
import { sameMode } from '../../model/equal.ts';
import type { Service } from '../../model/objects.ts';
import { keepAddresses, listAddresses, omitAddresses, wasServedByRemoved } from '../../model/releases/addresses.ts';
import type { DeployRecord } from '../../model/releases/deploy-record.ts';
import {
  type EarlierDeploys,
  findDeploy,
  findEarlierDeploys,
  findHistory,
  findPoint,
  getLeftDeploy,
} from '../../model/releases/deploys.ts';
import { revisionId, withPresentNetworks } from '../../model/releases/revisions.ts';
import { keepAccessRules } from '../../model/releases/rollback.ts';
import { isSameRelease } from '../../model/releases/update.ts';
import { routeAddress } from '../../model/routes/route.ts';
import { routesOf } from '../../model/routes/routing.ts';
import { listVersions, withVersions } from '../../model/services/file-versions.ts';
import { stackLabel } from '../../model/services/labels.ts';
import { getWaitingSpec, isUnreleased } from '../../model/services/next-spec.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { listMountedVolumes } from '../../model/volumes/kept.ts';
import { isOff, listRequiredMigrations } from '../dependencies.ts';
import { collectOneTime, findDeployOutcome } from '../deploy-outcome.ts';
import { findDeployedRevision } from '../deploy-progress.ts';
import { isRolledBack } from '../migration.ts';
import { sameRelease } from '../rotation.ts';
import { canWrite, getTriedRevision, listTriedRevisions } from '../trial.ts';
import { chooseFiles, isUpload, type StackRecord } from './later-files.ts';
import type { WayBack } from './way-back.ts';

/** A stack at one moment. */
export interface Stack extends StackRecord {
  readonly services: readonly Service[];
}

/** Reads the stack as it is stored. Undefined: it has no history. */
export function readStack(view: ClusterView, name: string | undefined, now: number): Stack | undefined {
  const services = [...view.servicesOfStack(name ?? '')];
  const history = findHistory(services);
  return history && { view, now, services, history };
}

/**
 * Returns the stack with the outcome that its present deploy has now. A rollback that is under way
 * says nothing about that deploy.
 */
export function withOutcome(stack: Stack): Stack {
  const { view, now, services, history } = stack;
  if (history.returningTo !== undefined) return stack;
  const deploys = history.deploys.map((one) =>
    one.number === history.present ? { ...one, outcome: findDeployOutcome(view, services, one, now) } : one,
  );
  return { ...stack, history: { ...history, deploys } };
}

/** Lists the services that a rollback may give another spec. */
export function listReturnable({ services }: Stack): readonly Service[] {
  const oneTime = collectOneTime(services);
  return services.filter((one) => !oneTime.has(one));
}

export interface StackWayBack extends Pick<EarlierDeploys, 'passed'> {
  /** Absent: there is no earlier deploy that has worked. */
  readonly target?: DeployRecord | undefined;
}

/**
 * Finds where a `stack rollback` goes that names no deploy: usually to the last one that has worked
 * before the present one. An interrupted rollback keeps its target. After a finished one, the
 * target is the same deploy again if a service has got another spec since, or if that rollback was
 * automatic: whoever has seen deploy 3 fail means to undo 3, and not the good deploy 2.
 */
export function findStackWayBack(stack: Stack): StackWayBack {
  const { present, left, isAutomatic, returningTo } = stack.history;
  const hasStrayed = (service: Service): boolean => {
    const { spec = service.spec } = findReturn(stack, service, present) ?? {};
    return !isSameRelease(spec, service.spec);
  };
  if (returningTo !== undefined || isAutomatic || (left !== undefined && listReturnable(stack).some(hasStrayed)))
    return { target: findDeploy(stack.history, returningTo ?? present), passed: [] };
  const { worked, passed } = findEarlierDeploys(stack.history, present);
  return { target: worked, passed };
}

/** Whether the service has the spec of a deploy, apart from scaling, restarts and rotations. */
export function hasSpecOf(view: ClusterView, service: Service, deploy: number): boolean {
  return hasSpec(view, service, findDeployedRevision(view, service, deploy)?.spec);
}

/** Whether the service has the spec of its last rollback, with the same exceptions. */
export function hasRollbackSpec(view: ClusterView, service: Service): boolean {
  const { id, rollbackRevision = 0 } = service;
  return isRolledBack(service) || hasSpec(view, service, view.get('revision', revisionId(id, rollbackRevision))?.spec);
}

function hasSpec(view: ClusterView, service: Service, given: ServiceSpec | undefined): boolean {
  if (given === undefined) return false;
  const level = withVersions(withPresentNetworks(view, service.id, given), listVersions(service.spec.TaskTemplate));
  return isSameRelease(level, service.spec);
}

/**
 * Whether the service has a spec that no deploy has recorded, and that a rollback would therefore
 * lose. An attempt to mend a failed deploy counts only once it has served.
 */
export function isChangedByHand(stack: Stack, service: Service): boolean {
  const { view, now, history } = stack;
  const { present, deploys, returningTo } = history;
  if (returningTo !== undefined) return false;
  const hasWorked = findDeploy(history, present)?.outcome?.state === 'worked';
  if (hasWorked && getWaitingSpec(service) !== undefined) return true;
  // The service's own rollback from the deploy is no change by hand, even if it has left parts of
  // that deploy in place, such as swapped ports.
  if (isRolledBack(service) && service.revision === (findPoint(service, present)?.revision ?? 0) + 1) return false;
  if (deploys.toReversed().some(({ number }) => hasSpecOf(view, service, number))) return false;
  // Nor is an `auth` or `allow` that the stack's last rollback has carried over from a later
  // deploy.
  if (isSameRelease(findReturn(stack, service, present)?.spec ?? service.spec, service.spec)) return false;
  return hasWorked || getTriedRevision(view, service, now).trial === undefined;
}

/**
 * Returns what a return to a deploy gives the service: the spec that it had then, with its present
 * restarts, and with the secrets that have come into use since, unless `withSecrets`. Undefined:
 * that deploy did not have the service, or its revision is gone.
 */
export function findReturn(
  stack: StackRecord,
  service: Service,
  deploy: number,
  withSecrets = false,
): WayBack | undefined {
  const { view, history } = stack;
  const target = findDeployedRevision(view, service, deploy);
  if (target === undefined) return undefined;
  const files = chooseFiles({ stack, service, deploy, target });
  const laterFiles = files.laterFiles.filter(({ Kind, ID }) => !withSecrets || Kind !== 'secret' || isUpload(view, ID));
  const earlier = withVersions(withPresentNetworks(view, service.id, target.spec), laterFiles);
  // The replicas go back only if the two deploys differ in them. So a scaling by hand outlasts a
  // rollback of code alone, and a repeated rollback.
  const [from, to] = [history.present, deploy].map((number) => findPoint(service, number)?.mode);
  const guarded = protectRoutes(stack, service, deploy, earlier);
  const addresses = listOrphans(stack, service, deploy, guarded);
  const whole = {
    ...keepAddresses(guarded, service.spec, addresses),
    Mode: to === undefined || (from !== undefined && sameMode(from, to)) ? service.spec.Mode : to,
    TaskTemplate: { ...earlier.TaskTemplate, ForceUpdate: service.spec.TaskTemplate.ForceUpdate ?? 0 },
  };
  const spec = isOff({ ...service, spec: whole }) ? leaveServed(view, service, deploy, whole) : whole;
  return { spec, to: target.number, ...nonEmpty({ laterFiles, addresses, failed: withSecrets ? [] : files.failed }) };
}

function listSiblings(view: ClusterView, { id, spec }: Service): readonly Service[] {
  return [...view.servicesOfStack(spec.Labels[stackLabel] ?? '')].filter((one) => one.id !== id);
}

/**
 * Returns a spec that will run no task, without the routes and ports that a later service serves.
 * Otherwise a stopped `web` would take its route back from a running `api`, and nobody would
 * answer.
 */
function leaveServed(view: ClusterView, service: Service, deploy: number, earlier: ServiceSpec): ServiceSpec {
  const serving = listSiblings(view, service).filter(
    (one) => findPoint(one, deploy) === undefined && !isOff(one) && !isUnreleased(one),
  );
  const own = listAddresses(service.spec);
  const served = serving.flatMap(({ spec }) => listAddresses(spec)).filter((address) => !own.includes(address));
  return omitAddresses(earlier, served);
}

/**
 * Keeps the `auth` and `allow` of the routes if the return passes over deploys that have failed.
 * Their routes were in force, although their code was not.
 */
function protectRoutes(
  { view, history }: StackRecord,
  service: Service,
  deploy: number,
  spec: ServiceSpec,
): ServiceSpec {
  const left = getLeftDeploy(history, deploy);
  const { worked, passed } = findEarlierDeploys(history, left);
  if (worked?.number !== deploy || passed[0] === undefined) return spec;
  const later = [left, passed[0].number].flatMap((number) => findWithMovedRoutes(view, service, number, spec) ?? []);
  return keepAccessRules(spec, later);
}

/**
 * Finds the service's spec in a deploy. A route of `earlier` that another service had then is added
 * as that service had it, so that its `auth` and `allow` count too.
 */
function findWithMovedRoutes(
  view: ClusterView,
  service: Service,
  deploy: number,
  earlier: ServiceSpec,
): ServiceSpec | undefined {
  let spec = findDeployedRevision(view, service, deploy)?.spec;
  const listMoved = () =>
    routesOf(earlier)
      .map(routeAddress)
      .filter((one) => !listAddresses(spec).includes(one));
  if (spec === undefined || listMoved().length === 0) return spec;
  for (const other of listSiblings(view, service)) {
    const taker = findDeployedRevision(view, other, deploy)?.spec;
    if (taker !== undefined) spec = keepAddresses(spec, taker, listMoved());
  }
  return spec;
}

/**
 * Lists the service's present routes and ports that nobody would serve after the return, although
 * the deploy has served them: by a service that was removed since, such as a maintenance page.
 */
function listOrphans(
  { view, history }: StackRecord,
  service: Service,
  deploy: number,
  earlier: ServiceSpec,
): readonly string[] {
  const regained = new Set(listAddresses(earlier));
  const lost = listAddresses(service.spec).filter(
    (address) => !regained.has(address) && wasServedByRemoved(history, deploy, address),
  );
  if (lost.length === 0) return [];
  const services = [...view.servicesOfStack(service.spec.Labels[stackLabel] ?? '')];
  const taken = new Set(services.flatMap((one) => listAddresses(findDeployedRevision(view, one, deploy)?.spec)));
  return [...new Set(lost)].filter((address) => !taken.has(address));
}

/**
 * Whether `entry` is the history's record of changes by hand, and gives the service other code than
 * the deploy before it. A rollback can cause that too, if it left this service out, or rolled back
 * only this one.
 */
export function isOffDeploy({ view, history }: Stack, service: Service, entry: number): boolean {
  const { asked, follows } = findDeploy(history, entry) ?? {};
  if (asked !== undefined || follows === undefined) return false;
  const [before, given] = [follows, entry].map((one) => findDeployedRevision(view, service, one)?.spec.TaskTemplate);
  return given !== undefined && (before === undefined || !sameRelease(service, before, given));
}

/** Lists the other images that may have run on the service's data since the image of a deploy. */
export function listLaterWriters({ view, now }: Stack, service: Service, deploy: number): readonly string[] {
  const target = findDeployedRevision(view, service, deploy);
  if (target === undefined) return [];
  if (!canWrite(target.spec, service) && listMountedVolumes({ ...service, spec: target.spec }).length === 0) return [];
  const revisions = listTriedRevisions(view, service, now);
  // Images from before a rollback that has served do not count: older code has run on their data.
  const first = revisions.findLast(({ isRollback, trial }) => isRollback && trial === undefined)?.number ?? 0;
  const images = revisions
    .filter(({ number }) => number > target.number && number >= first)
    .filter(({ trial }) => trial === undefined || trial.mayHaveWritten)
    .map(({ spec }) => spec.TaskTemplate.ContainerSpec.Image);
  return [...new Set(images.slice(images.lastIndexOf(target.spec.TaskTemplate.ContainerSpec.Image) + 1))];
}

/**
 * Whether the return would give the service's data to an image from more than one deploy ago, or
 * from before a change by hand. Only the user can tell whether that image can still read it.
 */
export function needsChoice(stack: Stack, service: Service, deploy: number): boolean {
  const { view, history } = stack;
  const writers = listLaterWriters(stack, service, deploy);
  if (writers.length === 0) return false;
  const left = findDeployedRevision(view, service, getLeftDeploy(history, deploy))?.spec.TaskTemplate.ContainerSpec;
  return findDeploy(history, history.present)?.follows !== deploy || writers.some((image) => image !== left?.Image);
}

/**
 * Refuses a return that would start code whose migration has never succeeded. Earlier releases have
 * recorded such code as the revision of a failed deploy.
 */
export function explainUnmigrated(stack: Stack, deploy: number): string | undefined {
  const { view, history } = stack;
  const { lacksRun, services: causes = [] } = findDeploy(history, deploy)?.outcome ?? {};
  if (!lacksRun) return undefined;
  const unmigrated = listReturnable(stack).filter((service) => {
    const [point, given] = [findPoint(service, deploy), findDeployedRevision(view, service, deploy)];
    if (given === undefined || !point?.isChanged || point.isWaiting) return false;
    if (sameRelease(service, given.spec.TaskTemplate, service.spec.TaskTemplate)) return false;
    return listRequiredMigrations(view, { ...service, spec: given.spec }).some(({ spec }) =>
      causes.includes(spec.Name),
    );
  });
  if (unmigrated.length === 0) return undefined;
  const names = listed(unmigrated.map(({ spec }) => spec.Name));
  return `the migration of deploy ${deploy} has not succeeded, so its code for ${names} may not start. Deploy its file again`;
}
