/**
 * Stops a service so that its start brings back what has served. After a start, every task has the
 * service's spec. So if an update has paused beside old tasks, the stop rolls that update back.
 */

import { defined } from '../../../lib/defined.ts';
import { isKind } from '../../../lib/errors.ts';
import { sameTaskSpec } from '../../../model/equal.ts';
import type { Revision, Service, Task } from '../../../model/objects.ts';
import { revisionsOf } from '../../../model/releases/revisions.ts';
import { isPaused, isSameRelease, rolledBack } from '../../../model/releases/update.ts';
import { formatRoute } from '../../../model/routes/route.ts';
import { withVersions } from '../../../model/services/file-versions.ts';
import { ownLabels } from '../../../model/services/labels.ts';
import { stopped } from '../../../model/services/stopped.ts';
import type { ServiceSpec } from '../../../model/spec.ts';
import { hasData } from '../../../model/volumes/data.ts';
import { listTasks } from '../../../releases/change.ts';
import { describeFailed, findWayBack } from '../../../releases/rollback/way-back.ts';
import { sameRelease } from '../../../releases/rotation.ts';
import { hasAnyServed, listTriedRevisions } from '../../../releases/trial.ts';
import { findOwnTarget, listOwnRoutes } from '../../../tasks/ports/own-ports.ts';
import { isLive, isWanted, mayHaveStarted } from '../../../tasks/task.ts';
import { isUpToDate } from '../../../tasks/up-to-date.ts';
import type { Transaction } from '../../store/port.ts';
import { recorded } from '../../writes/records.ts';
import { keepRevision } from '../../writes/revisions.ts';
import { writeService } from '../../writes/service.ts';

/** A task that a paused update has not replaced, and the revision that it runs. */
interface OldRelease {
  readonly task: Task;
  readonly revision: Revision;
}

/** Stops the service. Returns a warning if that decides which version its start will run. */
export function stopService(tx: Transaction, service: Service, by: string | undefined): string | undefined {
  const { Name } = service.spec;
  const old = findOldRelease(tx, service);
  const mayReturn = old !== undefined && !mayHaveNewData(tx, service, old.revision);
  const warning = mayReturn ? stopAtOldRelease(tx, service, old, by) : undefined;
  if (warning !== undefined) return warning;
  writeService(tx, service, stopped(service));
  if (old === undefined) return undefined;
  const why = mayReturn ? 'this access may not roll it back' : 'that version has started on its data';
  const way = `tscluster service rollback --to ${old.revision.number} ${Name}`;
  return `${Name} will start with the version of its paused update, because ${why}. If the earlier version can go on, run "${way}"`;
}

/** Finds the last release that has served, among the tasks that a paused update has left. */
function findOldRelease(tx: Transaction, service: Service): OldRelease | undefined {
  if (!isPaused(service)) return undefined;
  const tasks = listTasks(tx, service);
  const left = tasks.filter((task) => isWanted(task) && isLive(task) && !isUpToDate(task, service, tx));
  for (const revision of revisionsOf(tx, service.id).toReversed()) {
    const task = left.find(({ spec }) => sameTaskSpec(spec, revision.spec.TaskTemplate));
    if (task === undefined || !hasAnyServed(tasks, revision.spec, tx.now)) continue;
    return isSameRelease(revision.spec, service.spec) ? undefined : { task, revision };
  }
  return undefined;
}

/** Whether other code than that of `old` may have started on the service's data since. */
function mayHaveNewData(tx: Transaction, service: Service, old: Revision): boolean {
  const started = listTasks(tx, service).filter(mayHaveStarted);
  return listTriedRevisions(tx, service, tx.now).some(({ number, spec, trial }) => {
    if (number <= old.number || sameRelease(service, spec.TaskTemplate, old.spec.TaskTemplate)) return false;
    if (!hasData({ ...service, spec })) return false;
    // Without a trial, the revision has served.
    const isStarted = trial === undefined || trial.mayHaveWritten === true;
    return isStarted || started.some((task) => sameTaskSpec(task.spec, spec.TaskTemplate));
  });
}

/**
 * Stores the service as stopped and rolled back, and says so. Returns undefined and writes nothing
 * if the caller's access is not granted the old spec, which must not prevent the stop.
 */
function stopAtOldRelease(
  tx: Transaction,
  service: Service,
  { task, revision }: OldRelease,
  by: string | undefined,
): string | undefined {
  const { number: to } = revision;
  const served = withPresentAddresses(tx, service, { task, revision });
  const way = findWayBack(tx, service, { spec: served, number: to }, tx.now);
  const spec = withVersions(served, way.laterFiles);
  const draft = rolledBack(service, { spec, to, message: '', startedAt: tx.now, by: 'failure' }, tx.now);
  try {
    writeService(tx, service, stopped({ ...recorded(draft, service, defined({ by }), tx.now), meta: service.meta }));
  } catch (error) {
    if (isKind(error, 'permission_denied')) return undefined;
    throw error;
  }
  keepRevision(tx, service, true);
  const failed = describeFailed(way);
  return `the update of ${spec.Name} had paused, so it returns to revision ${to}, whose tasks still ran${failed ? `; it ${failed}` : ''}`;
}

/**
 * Returns the old spec as its tasks serve it now: with the service's present size, routes and
 * published ports, which lead to the ports of the old release. So no route loses a password, and
 * none is taken from another service.
 */
function withPresentAddresses(tx: Transaction, service: Service, { task, revision }: OldRelease): ServiceSpec {
  const { Mode, EndpointSpec = {} } = service.spec;
  const { [ownLabels.routes.name]: _, ...labels } = revision.spec.Labels;
  const routes = listOwnRoutes(task, service, tx).map(formatRoute).join(' ');
  const Ports = EndpointSpec.Ports?.map((port) => ({ ...port, TargetPort: findOwnTarget(task, port, service, tx) }));
  return {
    ...revision.spec,
    Mode,
    Labels: { ...labels, ...(routes !== '' && { [ownLabels.routes.name]: routes }) },
    EndpointSpec: { ...EndpointSpec, ...defined({ Ports }) },
  };
}
