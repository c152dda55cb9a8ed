/**
 * A rotation is a `secret update` or `config update`. It is no part of a release: the old password
 * may be revoked, so it must not come back with the old code. Pure.
 */

import { sameCode } from '../model/equal.ts';
import type { Revision, Service } from '../model/objects.ts';
import { isSameFile, listVersions, usesVersion, withVersions } from '../model/services/file-versions.ts';
import type { FileVersion, Rotation } from '../model/services/service.ts';
import type { TaskSpec } from '../model/spec.ts';

/**
 * The most rotations that a service records. That is more than its number of recent revisions,
 * because a rollback may also return to an older one that a deploy of its stack has had.
 */
const rotationsMax = 30;

/**
 * Returns the service's list of rotations, with the one to version `to` added as its next revision.
 */
export function addRotation({ spec, revision = 1, rotations = [] }: Service, to: FileVersion): readonly Rotation[] {
  const from = listVersions(spec.TaskTemplate).find((one) => isSameFile(one, to))?.ID;
  if (from === undefined || from === to.ID) return rotations;
  return [...rotations, { revision: revision + 1, from, to }].slice(-rotationsMax);
}

/** Lists the versions in `spec` that only rotations have changed since `earlier`. */
export function listRotated(
  { rotations = [], spec: present }: Service,
  earlier: Pick<Revision, 'number' | 'spec'>,
  spec = present,
): readonly FileVersion[] {
  const later = rotations.filter(({ revision }) => revision > earlier.number);
  // Each version is traced backwards, so that a rotation that was undone drops out.
  const trace = (id: string): string => later.reduceRight((at, { from, to }) => (to.ID === at ? from : at), id);
  return listVersions(spec.TaskTemplate).filter(
    ({ ID }) => usesVersion(earlier.spec, trace(ID)) && !usesVersion(earlier.spec, ID),
  );
}

/** Whether two specs of the service have the same code, apart from files that it has rotated. */
export function sameRelease({ spec, rotations = [] }: Service, one: TaskSpec, other: TaskSpec): boolean {
  const used = [one, other].flatMap(listVersions).filter(({ ID }) => rotations.some(({ to }) => to.ID === ID));
  const level = (TaskTemplate: TaskSpec): TaskSpec => withVersions({ ...spec, TaskTemplate }, used).TaskTemplate;
  return sameCode(level(one), level(other));
}
