/**
 * A rotation is a `secret update` or `config update`. It is no part of a release: the old password
 * may be revoked, so it must not come back with the old code. Pure.
 */

import { listVersions, withVersions } from '../../model/file-versions.ts';
import type { Revision, Service } from '../../model/objects.ts';
import { revisionId } from '../../model/revisions.ts';
import type { FileVersion, Rotation } from '../../model/service.ts';
import type { ServiceSpec, TaskSpec } from '../../model/spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { runsOnce } from './change.ts';
import { getHold } from './hold.ts';
import { hasRun, sameCode } from './migration.ts';

/** More than the kept revisions, because the one that runs under a hold outlasts later ones. */
const rotationsMax = 30;

/** Returns the service's records after the rotation that makes its next revision. */
export function addRotation({ spec, revision = 1, rotations = [] }: Service, to: FileVersion): readonly Rotation[] {
  const from = listVersions(spec.TaskTemplate).find(({ Kind, Name }) => Kind === to.Kind && Name === to.Name)?.ID;
  return from === undefined ? rotations : [...rotations, { revision: revision + 1, from, to }].slice(-rotationsMax);
}

/** Lists the present versions of the files that only rotations have changed since `earlier`. */
export function listRotated(service: Service, earlier: Pick<Revision, 'number' | 'spec'>): readonly FileVersion[] {
  const later = (service.rotations ?? []).filter(({ revision }) => revision > earlier.number);
  const rotated = rotate(earlier.spec, later);
  return listVersions(service.spec.TaskTemplate).filter(({ ID }) => uses(rotated, ID) && !uses(earlier.spec, ID));
}

/** Whether the code of two specs of the service differs at most by its rotations. */
export function sameRelease({ spec, rotations = [] }: Service, one: TaskSpec, other: TaskSpec): boolean {
  const toLatest = (TaskTemplate: TaskSpec): TaskSpec => rotate({ ...spec, TaskTemplate }, rotations).TaskTemplate;
  return sameCode(toLatest(one), toLatest(other));
}

/** Whether a task has run this code, perhaps before a rotation. */
export function hasReleaseRun(view: ClusterView, service: Service, spec: TaskSpec): boolean {
  const ran = [...view.tasksOfService(service.id)].filter(hasRun);
  const specs = new Map(ran.map((task) => [task.specVersion, task.spec]));
  return [...specs.values()].some((other) => sameRelease(service, other, spec));
}

/** Lists the versions that wait under the service's hold, unless other code or a run waits too. */
export function listHeldRotations(view: ClusterView, service: Service): readonly FileVersion[] {
  const runs = view.get('revision', revisionId(service.id, getHold(view, service)?.runs ?? 0));
  if (runs === undefined || !sameRelease(service, runs.spec.TaskTemplate, service.spec.TaskTemplate)) return [];
  return runsOnce(view, service) ? [] : listRotated(service, runs);
}

/** Whether the service waits only with rotations, and a dependency's rollback undoes none. */
export function outlastsRollback(view: ClusterView, service: Service, from: ServiceSpec, to: ServiceSpec): boolean {
  const held = listHeldRotations(view, service);
  return held.length > 0 && held.every(({ ID }) => !uses(from, ID) || uses(to, ID));
}

function rotate(spec: ServiceSpec, rotations: readonly Rotation[]): ServiceSpec {
  return rotations.reduce((next, { from, to }) => (uses(next, from) ? withVersions(next, [to]) : next), spec);
}

function uses({ TaskTemplate }: ServiceSpec, id: string): boolean {
  return listVersions(TaskTemplate).some(({ ID }) => ID === id);
}
