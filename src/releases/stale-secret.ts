/** Tells an outdated copy of a secret from the repair of a bad rotation. Pure. */

import type { Secret, Service, Task } from '../model/objects.ts';
import { revisionsOf } from '../model/releases/revisions.ts';
import { listVersions, usesVersion } from '../model/services/file-versions.ts';
import { TaskState } from '../model/task-state.ts';
import type { ClusterView } from '../model/view.ts';
import { hasServed } from './trial.ts';

/** Whether a service has failed with this version of a secret, or was rolled back from it. */
export function hasFailedWith(view: ClusterView, version: Secret, now: number): boolean {
  const versions = [...view.list('secret')].filter(({ spec }) => spec.Name === version.spec.Name);
  const users = versions.flatMap(({ id }) => [...view.servicesUsingSecret(id)]);
  return users.some((service) => {
    const used = listVersions(service.spec.TaskTemplate).find(
      ({ Kind, Name }) => Kind === 'secret' && Name === version.spec.Name,
    );
    if (used === undefined) return false;
    if (used.ID === version.id) return isFailing(view, service, version, now);
    return revisionsOf(view, service.id).some(({ spec }) => usesVersion(spec, version.id));
  });
}

/** Whether a task with the version has failed, and no later one has served. */
function isFailing(view: ClusterView, { id, spec }: Service, version: Secret, now: number): boolean {
  const tasks = [...view.tasksOfService(id)].filter((task) =>
    listVersions(task.spec).some(({ ID }) => ID === version.id),
  );
  const hasFailed = ({ status }: Task): boolean => status.state === TaskState.failed;
  const served = tasks.filter((task) => !hasFailed(task) && hasServed(task, spec, now));
  return tasks.some((task) => hasFailed(task) && served.every(({ meta }) => meta.createdAt <= task.meta.createdAt));
}
