/**
 * Which rotated secrets and configs a rollback of code must not keep. Crashing code proves nothing
 * against a new password, so a version has failed only if it has crashed code that serves with
 * another version. Pure.
 */

import { sameCode } from '../../model/equal.ts';
import type { Revision, Service, Task } from '../../model/objects.ts';
import { revisionsOf } from '../../model/releases/revisions.ts';
import { isPaused } from '../../model/releases/update.ts';
import { isSameFile, listVersions, usesVersion, withVersions } from '../../model/services/file-versions.ts';
import type { FileVersion } from '../../model/services/service.ts';
import type { TaskSpec } from '../../model/spec.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ClusterView } from '../../model/view.ts';
import { databaseOf } from '../../model/volumes/database-servers.ts';
import { endedByItself } from '../../tasks/task.ts';
import { listTasks } from '../change.ts';
import { hasRun } from '../migration.ts';
import { listRotated } from '../rotation.ts';
import { hasServed, listTriedRevisions } from '../trial.ts';

/** The cluster at one moment. */
export interface Moment {
  readonly view: ClusterView;
  readonly now: number;
}

/** `disputed`: the version has crashed one service, and another has served with it. */
type Standing = 'sound' | 'disputed' | 'failed';

/** By the id of a version. Each answer reads all services, and many of them may ask for it. */
const standings = new WeakMap<Moment, Map<string, Standing>>();

/**
 * Whether a rollback takes this rotated version from the service. A password with which any
 * service has served is no typo, and the old one may be revoked. So it goes only from a service
 * that it has crashed, and only if it came after revision `undone`, the change that is rolled back.
 */
export function isRejected(moment: Moment, service: Service, version: FileVersion, undone: number): boolean {
  const { view, now } = moment;
  if (hasServedWith(view, service, version, now)) return false;
  const known = standings.get(moment) ?? new Map<string, Standing>();
  const standing = known.get(version.ID) ?? findStanding(moment, version);
  standings.set(moment, known.set(version.ID, standing));
  if (standing !== 'disputed') return standing === 'failed';
  const isEarlier = service.rotations?.some(({ revision, to }) => to.ID === version.ID && revision <= undone) === true;
  return (
    !isEarlier &&
    listCrashedSpecs(view, service)
      .flatMap(listVersions)
      .some(({ ID }) => ID === version.ID)
  );
}

function findStanding({ view, now }: Moment, version: FileVersion): Standing {
  if (!hasVersionFailed(view, version, now)) return 'sound';
  // A database reads its password only at its first start, so it serves with any.
  const isWitness = (one: Service): boolean =>
    hasServedWith(view, one, version, now) && databaseOf(one.spec) === undefined;
  return version.Kind === 'secret' && [...view.list('service')].some(isWitness) ? 'disputed' : 'failed';
}

/**
 * Whether the version has failed in any service that got it. A service without tasks has never
 * tried the version, and must not get what has crashed the others.
 */
export function hasVersionFailed(view: ClusterView, version: FileVersion, now: number): boolean {
  return [...view.list('service')].some((service) => {
    if (service.rotations?.some(({ to }) => to.ID === version.ID) !== true) return false;
    const crashed = listCrashedSpecs(view, service);
    if (crashed.length === 0) return false;
    const served = listServedRevisions(view, service, now).map(({ spec }) => spec);
    if (served.some((spec) => usesVersion(spec, version.ID))) return false;
    return served.some((spec) => crashed.some((one) => sameCode(withVersions(spec, [version]).TaskTemplate, one)));
  });
}

/**
 * Whether a task of the service has served with the version, and has not crashed since. The service
 * then keeps the version even if another service fails with it: the old password may be revoked.
 */
export function hasServedWith(view: ClusterView, service: Service, { ID }: FileVersion, now: number): boolean {
  const isProof = (task: Task): boolean => task.status.state !== TaskState.failed && hasServed(task, service.spec, now);
  return listTasks(view, service).some((task) => listVersions(task.spec).some((one) => one.ID === ID) && isProof(task));
}

/**
 * Finds the last version of the file that has served since revision `target`. Undefined: none has,
 * so that revision keeps its own.
 */
export function findLastServedVersion(
  moment: Moment,
  service: Service,
  { file, target, undone }: { readonly file: FileVersion; readonly target: Revision; readonly undone: number },
): FileVersion | undefined {
  // This may find a version that never ran: a stopped service has tried nothing, so all its
  // revisions count as served.
  return listServedRevisions(moment.view, service, moment.now)
    .filter(({ number }) => number > target.number)
    .flatMap(({ spec }) => listRotated(service, target, spec))
    .findLast((version) => isSameFile(version, file) && !isRejected(moment, service, version, undone));
}

/** Lists the revisions that a rollback would not skip, oldest first. */
function listServedRevisions(view: ClusterView, service: Service, now: number): readonly Omit<Revision, 'meta'>[] {
  return listTriedRevisions(view, service, now).filter(({ trial }) => trial === undefined);
}

/**
 * Lists the specs whose tasks have crashed. A later crash loop soon pushes those tasks out of the
 * history, so a revision whose update has paused counts too.
 */
function listCrashedSpecs(view: ClusterView, service: Service): readonly TaskSpec[] {
  const hasCrashed = (task: Task): boolean => hasRun(task) && endedByItself(task);
  const byVersion = new Map(
    listTasks(view, service)
      .filter(hasCrashed)
      .map((task) => [task.specVersion, task.spec]),
  );
  const paused = [
    ...revisionsOf(view, service.id).filter(({ outcome }) => outcome === 'paused'),
    ...(isPaused(service) ? [service] : []),
  ];
  return [...byVersion.values(), ...paused.map(({ spec }) => spec.TaskTemplate)];
}
