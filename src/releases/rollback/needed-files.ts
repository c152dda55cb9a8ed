/** Which secrets and configs have to outlast their removal. Pure. */

import type { Service } from '../../model/objects.ts';
import { isRollback, isUpdated } from '../../model/releases/update.ts';
import { listVersions } from '../../model/services/file-versions.ts';
import { listUsedSpecs } from '../../model/services/next-spec.ts';
import type { ClusterView } from '../../model/view.ts';
import { isLive } from '../../tasks/task.ts';
import { isUpToDate } from '../../tasks/up-to-date.ts';
import { findWayBack } from './way-back.ts';

/**
 * Collects the ids that these services need for their specs, their live tasks, and the rollback of
 * an unfinished update. Their other revisions do not count, or a removed password would stay for
 * months.
 */
export function collectNeededFiles(view: ClusterView, services: Iterable<Service>, now: number): ReadonlySet<string> {
  const specs = [...services].flatMap((service) => {
    const { id, previousSpec, updateStatus } = service;
    const tasks = [...view.tasksOfService(id)].filter(isLive);
    const isUnfinished =
      updateStatus === undefined
        ? tasks.some((task) => !isUpToDate(task, service, view))
        : !isUpdated(service) && !isRollback(service);
    const waysBack =
      isUnfinished && previousSpec ? [previousSpec, findWayBack(view, service, { spec: previousSpec }, now).spec] : [];
    return [
      ...[...listUsedSpecs(service), ...waysBack].map(({ TaskTemplate }) => TaskTemplate),
      ...tasks.map((task) => task.spec),
    ];
  });
  return new Set([...new Set(specs)].flatMap(listVersions).map(({ ID }) => ID));
}
