/** Which old task a slot copies while the service's new code is held. Pure. */

import { sameMode, sameSpec } from '../../model/equal.ts';
import type { Service, Task } from '../../model/objects.ts';
import { revisionId } from '../../model/releases/revisions.ts';
import { isScaled } from '../../model/releases/update.ts';
import { autoscaleOf } from '../../model/schedules/autoscale.ts';
import { TaskState } from '../../model/task-state.ts';
import type { ClusterView } from '../../model/view.ts';
import { endOf } from '../restarts.ts';
import { isJob } from '../slot.ts';
import { endedByItself, isLive } from '../task.ts';
import { listTasks, runsOnce } from './change.ts';
import { listDependencies, mustComplete } from './dependencies.ts';
import { getHold } from './hold.ts';
import { hasRun, hasRunBefore, sameCode, sentAt } from './migration.ts';
import { findReleaseWait } from './order.ts';
import { listHeldRotations } from './rotation.ts';

/** Finds the task that a stop has ended under a hold, and that the start of its slot copies. */
export function findStoppedTask(
  view: ClusterView,
  service: Service,
  kept: readonly Task[],
  now: number,
): Task | undefined {
  const last = kept.filter(hasRun).sort((one, other) => endOf(other) - endOf(one))[0];
  const runs = getHold(view, service)?.runs;
  if (last === undefined || endedByItself(last) || runs === undefined) return undefined;
  if (runsOnce(view, service) || findReleaseWait(view, service, now) === undefined) return undefined;
  // A held rotation brings no code, so the task will do unless its own code or files are outdated:
  // the service may have got a release or a good password since it stopped.
  if (listHeldRotations(view, service).length > 0) {
    const before = view.get('revision', revisionId(service.id, runs));
    return before !== undefined && sameCode(last.spec, before.spec.TaskTemplate) ? last : undefined;
  }
  // Old code must not meet a schema that has changed since it stopped. A new run may have
  // deleted the task that would show that.
  const hasCompletedSince = (task: Task) => task.status.state === TaskState.complete && endOf(task) > endOf(last);
  const isMigrated = listDependencies(view, service)
    .filter(mustComplete)
    .some(({ service: job }) => sentAt(job) > endOf(last) || listTasks(view, job).some(hasCompletedSince));
  return isMigrated ? undefined : last;
}

/** Finds the task of the old code that a new slot copies while the new spec waits. */
export function findOldCodeTemplate(view: ClusterView, service: Service, now: number): Task | undefined {
  if (isJob(service) || findReleaseWait(view, service, now) === undefined) return undefined;
  const { id, spec, previousSpec = spec } = service;
  // A change of the mode or the replicas that came with the new code may not suit the old code, so
  // the slots that it adds get no copy.
  const isResized = !isScaled(previousSpec, spec) && !sameMode(previousSpec.Mode, spec.Mode);
  if (isResized && autoscaleOf(spec) === undefined) return undefined;
  return [...view.tasksOfService(id)].findLast(
    (task) =>
      isLive(task) &&
      sameSpec(task.spec.Placement?.Constraints ?? [], spec.TaskTemplate.Placement?.Constraints ?? []) &&
      !sameCode(task.spec, spec.TaskTemplate) &&
      hasRunBefore(view, service, task.spec),
  );
}
