/** Where a rollback goes that names no revision, and what it keeps of the present spec. Pure. */
import { defined, nonEmpty } from '../../lib/defined.ts';
import type { Revision, Service } from '../../model/objects.ts';
import { revisionsOf, withPresentNetworks } from '../../model/releases/revisions.ts';
import { findSourceRevision, keepAccessRules } from '../../model/releases/rollback.ts';
import {
  describeFailedVersions,
  describeLaterVersions,
  isSameFile,
  withVersions,
} from '../../model/services/file-versions.ts';
import type { FileVersion, Skip } from '../../model/services/service.ts';
import type { ServiceSpec } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { listRotated, sameRelease } from '../rotation.ts';
import { findSkip } from '../trial.ts';
import { findLastServedVersion, isRejected } from './failed-versions.ts';

export interface WayBack {
  readonly spec: ServiceSpec;
  /** The revision that had `spec`, if that is known. */
  readonly to?: number;
  /** The revisions that the rollback skips. Absent: it leads where it was asked to. */
  readonly skip?: Skip;
  /** The rotated versions of secrets and configs that replace those of the earlier spec. */
  readonly laterFiles?: readonly FileVersion[];
  /** The present versions that have failed. The last that have served take their places. */
  readonly failed?: readonly FileVersion[];
  /** The present routes and ports that stay, because a removed service had them. */
  readonly addresses?: readonly string[];
}

interface Asked {
  readonly spec: ServiceSpec;
  /** The number of the revision that has `spec`, if that is known. */
  readonly number?: number;
  /** The service goes back with the others of its last deploy. */
  readonly isOfDeploy?: boolean;
}

export function findWayBack(view: ClusterView, service: Service, asked: Asked, now: number): WayBack {
  const revisions = revisionsOf(view, service.id);
  const number = asked.number ?? findSourceRevision(revisions, service.spec, asked.spec);
  const skip = findSkip(view, service, number, now);
  const target = revisions.find((one) => one.number === (skip?.to ?? number));
  if (target === undefined) return { spec: asked.spec };
  const earlier = { ...withPresentNetworks(view, service.id, target.spec), Mode: asked.spec.Mode };
  const spec = skip === undefined ? asked.spec : keepAccessRules(earlier, [service.spec, asked.spec]);
  const way = { spec, to: target.number, ...defined({ skip }) };
  const rotated = listRotated(service, target);
  if (rotated.length === 0) return way;
  // If only a rotation lies between the two specs, `service rollback` must mean that rotation, so
  // the old version comes back. Not so if the service goes back with its whole deploy.
  const isSame = sameRelease(service, spec.TaskTemplate, service.spec.TaskTemplate);
  if (isSame && asked.isOfDeploy !== true) return way;
  const [moment, undone] = [{ view, now }, number ?? target.number];
  const failed = rotated.filter((one) => isRejected(moment, service, one, undone));
  const laterFiles = rotated.flatMap((file) =>
    failed.includes(file) ? (findLastServedVersion(moment, service, { file, target, undone }) ?? []) : file,
  );
  return { ...way, spec: withVersions(spec, laterFiles), ...nonEmpty({ laterFiles, failed }) };
}

/**
 * Finds the last release before the newest of these revisions, which restarts and rotations must
 * not push out of the history. `revisions`: oldest first.
 */
export function findEarlierRelease(service: Service, revisions: readonly Revision[]): Revision | undefined {
  const newest = revisions.at(-1)?.spec.TaskTemplate;
  return revisions.findLast(
    ({ spec, trial }) =>
      newest !== undefined && trial === undefined && !sameRelease(service, spec.TaskTemplate, newest),
  );
}

/**
 * Says which of the service's present secrets and configs stay. The caller puts the subject of the
 * sentence in front.
 */
export function describeLaterFiles({ laterFiles = [], failed = [] }: WayBack): string | undefined {
  const staying = laterFiles.filter((version) => !failed.some((one) => isSameFile(one, version)));
  return staying.length === 0 ? undefined : describeLaterVersions(staying);
}

/**
 * Says which of the service's present secrets and configs go because they have failed. The caller
 * puts the subject of the sentence in front.
 */
export function describeFailed({ failed }: WayBack): string | undefined {
  return failed && describeFailedVersions(failed);
}
