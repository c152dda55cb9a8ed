/** Which old task a slot copies while the service's new code is held. Pure. */
import { autoscaleOf } from '../../model/autoscale.ts';
import { sameSpec } from '../../model/equal.ts';
import type { Service, Task } from '../../model/objects.ts';
import { isScaled } from '../../model/update.ts';
import type { ClusterView } from '../../model/view.ts';
import { isJob } from '../slot.ts';
import { isLive } from '../task.ts';
import { hasRunBefore, sameCode } from './migration.ts';
import { findReleaseWait } from './order.ts';

/** Finds the task of the old code that a new slot copies while the new spec waits. */
export function findOldCodeTemplate(view: ClusterView, service: Service, now: number): Task | undefined {
  if (isJob(service) || findReleaseWait(view, service, now) === undefined) return undefined;
  const { id, spec, previousSpec = spec } = service;
  // Replicas and nodes that come with the new code may not suit the old one.
  const isResized = !isScaled(previousSpec, spec) && !sameSpec(previousSpec.Mode, spec.Mode);
  if (isResized && autoscaleOf(spec) === undefined) return undefined;
  return [...view.tasksOfService(id)].findLast(
    (task) =>
      isLive(task) &&
      sameSpec(task.spec.Placement?.Constraints ?? [], spec.TaskTemplate.Placement?.Constraints ?? []) &&
      !sameCode(task.spec, spec.TaskTemplate) &&
      hasRunBefore(view, service, task.spec),
  );
}
