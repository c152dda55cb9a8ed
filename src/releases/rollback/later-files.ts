/**
 * Which later secrets and configs a service keeps when its stack returns to an earlier deploy. A
 * password that was replaced may be revoked, so the old code gets the last one that came into use.
 *
 * For example, a return to deploy 1 after these revisions of `web`:
 *
 *     1  deploy 1         web:1  password A
 *     2  `secret update`  web:1  password B, with which `web` serves
 *     3  deploy 2         web:2  password C, with which `web` crashes
 *
 * B has come into use, and C has not, so `web` gets `web:1` with B. Had `web:2` served, it would
 * keep C. Pure.
 */

import type { Revision, Service } from '../../model/objects.ts';
import type { StackHistory } from '../../model/releases/deploy-record.ts';
import { findPoint, getLeftDeploy } from '../../model/releases/deploys.ts';
import { isSameFile, listVersions, usesVersion } from '../../model/services/file-versions.ts';
import { packedLabel } from '../../model/services/packed-files.ts';
import type { FileVersion } from '../../model/services/service.ts';
import type { ClusterView } from '../../model/view.ts';
import { findDeployedRevision } from '../deploy-progress.ts';
import { listRotated, sameRelease } from '../rotation.ts';
import { listTriedRevisions } from '../trial.ts';
import { hasServedWith, isRejected, type Moment } from './failed-versions.ts';

/** What the return of one service needs to know of its stack. */
export interface StackRecord extends Moment {
  readonly history: StackHistory;
}

interface ServiceReturn {
  readonly stack: StackRecord;
  readonly service: Service;
  /** The number of the deploy to which the stack returns. */
  readonly deploy: number;
  /** The revision that the service had in that deploy. */
  readonly target: Omit<Revision, 'meta'>;
}

interface ChosenFiles {
  /** The versions that take the place of the target's. */
  readonly laterFiles: readonly FileVersion[];
  /** The rotated versions that the service has now, and gives up because they have failed. */
  readonly failed: readonly FileVersion[];
}

/** Chooses, for each secret and config of the target, the last version that has come into use. */
export function chooseFiles(way: ServiceReturn): ChosenFiles {
  const { service, target } = way;
  const replaced = listVersions(target.spec.TaskTemplate).filter(({ ID }) => !usesVersion(service.spec, ID));
  if (replaced.length === 0) return { laterFiles: [], failed: [] };
  const rotated = listRotated(service, target);
  // Only rotations have changed this service, and it keeps them even if they have failed: it has no
  // code to roll back, and the earlier password is no more likely to work.
  if (rotated.length === replaced.length && isLeftAlone(way)) return { laterFiles: rotated, failed: [] };
  const used = listUsedVersions(way);
  const newest = replaced.flatMap((file) => used.findLast((one) => isSameFile(one, file)) ?? []);
  const rotations = (service.rotations ?? []).filter(({ revision }) => revision > target.number);
  return {
    laterFiles: newest.filter(({ ID }) => !usesVersion(target.spec, ID)),
    failed: rotations.map(({ to }) => to).filter((file) => usesVersion(service.spec, file.ID) && hasFailed(way, file)),
  };
}

/** Whether the secret holds a bind mount's files from the client. Those are code, and go back. */
export function isUpload(view: ClusterView, secretId: string): boolean {
  return view.get('secret', secretId)?.spec.Labels?.[packedLabel] !== undefined;
}

/** Whether the service has the target's code, and the undone deploy has not changed it. */
function isLeftAlone({ stack, service, deploy, target }: ServiceReturn): boolean {
  const undone = getLeftDeploy(stack.history, deploy);
  const isChanged = undone !== deploy && findPoint(service, undone)?.isChanged === true;
  return !isChanged && sameRelease(service, target.spec.TaskTemplate, service.spec.TaskTemplate);
}

/**
 * Lists the versions that have come into use since the target, oldest first. A rotation counts at
 * once, and a secret from a deploy once it has worked. A config from a deploy is code, so it never
 * counts.
 */
function listUsedVersions(way: ServiceReturn): readonly FileVersion[] {
  const { stack, service, target } = way;
  const isOfTarget = ({ ID }: FileVersion): boolean => usesVersion(target.spec, ID);
  const rotated = (service.rotations ?? []).filter(({ to }) => !isOfTarget(to) && !hasFailed(way, to));
  const worked = listTriedRevisions(stack.view, service, stack.now).flatMap(({ number, spec, trial, outcome }) => {
    if (number <= target.number) return [];
    // If B has replaced the target's password A, and a later deploy brings A back, A may have been
    // revoked meanwhile. So it counts only once it has served again.
    const hasServed = outcome === 'applied' && trial === undefined;
    return listVersions(spec.TaskTemplate)
      .filter((file) => (isOfTarget(file) ? hasServed : isWorkingSecret(way, file)))
      .map((to) => ({ revision: number, to }));
  });
  return [...worked, ...rotated.filter(({ revision }) => revision > target.number)]
    .toSorted((one, other) => one.revision - other.revision)
    .map(({ to }) => to);
}

/** Whether the service has served with this secret, or has had it in a deploy that worked. */
function isWorkingSecret(way: ServiceReturn, file: FileVersion): boolean {
  const { view, now, history } = way.stack;
  if (file.Kind !== 'secret' || isUpload(view, file.ID) || hasFailed(way, file)) return false;
  const worked = history.deploys
    .filter(({ outcome }) => outcome?.state === 'worked')
    .flatMap(({ number }) => findDeployedRevision(view, way.service, number)?.spec ?? []);
  return worked.some((spec) => usesVersion(spec, file.ID)) || hasServedWith(view, way.service, file, now);
}

function hasFailed({ stack, service, deploy }: ServiceReturn, file: FileVersion): boolean {
  const undone = findPoint(service, getLeftDeploy(stack.history, deploy));
  return isRejected(stack, service, file, undone?.revision ?? 0);
}
